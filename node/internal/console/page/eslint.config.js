import js from '@eslint/js';
import {defineConfig} from 'eslint/config';
import hooks from 'eslint-plugin-react-hooks';
import ts from 'typescript-eslint';

export default defineConfig({ignores: ['gen']}, js.configs.recommended, ts.configs.strictTypeChecked, {
  languageOptions: {parserOptions: {projectService: true}},
  plugins: {hooks: {rules: hooks.rules}},
  rules: {
    'hooks/rules-of-hooks': 'error',
    'hooks/exhaustive-deps': 'error',
    'max-len': ['error', 120],
    'no-undef': 'off', // tsc knows the globals.
    'no-restricted-syntax': ['error', {
      selector: '[name=/^(dangerouslySetInnerHTML|innerHTML|outerHTML|insertAdjacentHTML)$/]',
      message: 'Text stays text: render it as a child.',
    }],
    '@typescript-eslint/no-confusing-void-expression': ['error', {ignoreArrowShorthand: true}],
    '@typescript-eslint/restrict-template-expressions': ['error', {allowNumber: true}],
  },
}, {files: ['test/**'], extends: [ts.configs.disableTypeChecked]});

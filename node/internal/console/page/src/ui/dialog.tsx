import type {ComponentChildren} from 'preact';
import {useLayoutEffect, useRef, useState} from 'preact/hooks';

import {type Problem, problemOf} from '../api';
import type {Cli} from '../cli';
import {refreshAll} from '../poll';
import {Store} from '../store';
import {Command, ProblemText, UserText} from './parts';
import {type Preview, Previewed, usePreview} from './preview';

/** The open dialog. The dialog lives outside the screens, which hide while their figures cannot be read. */
export const dialog = new Store<ComponentChildren>(undefined);

/** What the last action has done. */
export const notice = new Store<ComponentChildren>(undefined);

export function Dialog({title, children}: {title: ComponentChildren; children: ComponentChildren}) {
  const element = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => element.current?.showModal(), []);
  const closed = () => {
    if (element.current) dialog.set(undefined); // The event comes late, when another dialog may have opened.
  };
  return <dialog ref={element} aria-labelledby="asked" onClose={closed}>
    <h2 id="asked">{title}</h2>
    {children}
  </dialog>;
}

/** Closes through the element, so that the browser gives the focus back. */
export function CloseButton({children}: {children: string}) {
  return <button type="button" onClick={e => e.currentTarget.closest('dialog')?.close()}>{children}</button>;
}

export interface Field {
  name: string;
  label: string;
  value?: string;
  hint?: string;
  choices?: string[];
  /** Makes the field a text area. */
  rows?: number;
  /** Defaults to 256 characters. */
  maxLength?: number;
  required?: boolean;
  /** Folds the field away under "More options". */
  rare?: boolean;
}

/** What an action would do with the values that the fields have now. */
export interface Plan {
  cli: Cli;
  /** Set if the action destroys something: the name that the user must type. */
  confirm?: string;
  /** What is valid, but probably not meant. */
  warnings?: string[];
  /** The button waits until the dialog shows the answer of this dry run. */
  preview?: Preview;
  /** Returns what has been done. A Keep stays in the dialog; anything else becomes the notice. */
  run: () => Promise<ComponentChildren | Keep>;
}

export class Keep {
  constructor(readonly content: ComponentChildren) {}
}

export type Values = (name: string) => string;

export interface Action {
  title: ComponentChildren;
  text?: ComponentChildren;
  button: string;
  fields?: Field[];
  /** Throws an Error that names the field if a value cannot be read. */
  plan: (value: Values) => Plan;
}

let opened = 0;

export function ask(action: Action): void {
  notice.set(undefined);
  dialog.set(<ActionDialog key={++opened} action={action}/>);
}

function Input({field, value, set}: {field: Field; value: string; set: (value: string) => void}) {
  const common = {
    name: field.name, value, required: field.required, autocomplete: 'off',
    onInput: (e: {currentTarget: {value: string}}) => set(e.currentTarget.value),
  };
  // The browser's maxlength would cut a pasted text without a word, so planOf checks the length.
  return <label class={field.rows ? 'field wide' : 'field'}>
    <span>{field.label}</span>
    {field.choices
      ? <select {...common}>{field.choices.map(choice => <option>{choice}</option>)}</select>
      : field.rows ? <textarea {...common} rows={field.rows} spellcheck={false}/>
        : <input {...common} spellcheck={false} autocapitalize="off"/>}
    {field.hint && <small>{field.hint}</small>}
  </label>;
}

function planOf(action: Action, value: Values): Plan | Error {
  for (const {name, label, maxLength = 256} of action.fields ?? []) {
    if (value(name).length > maxLength) {
      return new Error(`${label}: use at most ${maxLength.toLocaleString('en-US')} characters`);
    }
  }
  try {
    return action.plan(value);
  } catch (error) {
    return error instanceof Error ? error : new Error(String(error));
  }
}

function ActionDialog({action}: {action: Action}) {
  const fields = action.fields ?? [];
  const [values, setValues] = useState(Object.fromEntries(fields.map(f => [f.name, f.value ?? f.choices?.[0] ?? ''])));
  const [typed, setTyped] = useState('');
  const [state, setState] = useState<{busy?: boolean; problem?: Problem; kept?: Keep}>({});
  const planned = planOf(action, name => values[name] ?? '');
  const plan = planned instanceof Error ? undefined : planned;
  const previewed = usePreview(plan?.preview);
  const ready = plan !== undefined && !previewed.pending && (plan.confirm === undefined || typed === plan.confirm);

  const submit = async (form: HTMLFormElement) => {
    if (!ready || state.busy) return;
    setState({busy: true});
    try {
      const done = await plan.run();
      if (done instanceof Keep) {
        setState({kept: done});
      } else {
        form.closest('dialog')?.close();
        notice.set(done);
      }
    } catch (error) {
      const problem = problemOf(error);
      setState({problem});
      if (!form.isConnected) notice.set(<Failure problem={problem}/>); // The user has not waited.
    }
    refreshAll();
  };
  const inputs = (rare: boolean) => <div class="fields">{fields.filter(f => Boolean(f.rare) === rare).map(f =>
    <Input field={f} value={values[f.name] ?? ''} set={value => setValues(old => ({...old, [f.name]: value}))}/>)}
  </div>;

  if (state.kept) {
    return <Dialog title={action.title}>
      <div role="status">{state.kept.content}</div>
      <div class="acts"><CloseButton>Close</CloseButton></div>
    </Dialog>;
  }
  return <Dialog title={action.title}>
    <form onSubmit={e => {
      e.preventDefault();
      void submit(e.currentTarget);
    }}>
      {action.text && <p>{action.text}</p>}
      {inputs(false)}
      {fields.some(f => f.rare) && <details><summary>More options</summary>{inputs(true)}</details>}
      {plan?.warnings?.map(text => <p class="tone warn" role="status">Warning: <UserText text={text}/></p>)}
      {plan?.preview && <Previewed preview={plan.preview} poll={previewed}/>}
      {plan?.confirm !== undefined && <label class="field confirm">
        <span>Type <b class="mono">{plan.confirm}</b> to confirm</span>
        <input name="confirm" value={typed} autocomplete="off" autocapitalize="off" spellcheck={false}
          onInput={e => setTyped(e.currentTarget.value)}/>
      </label>}
      {planned instanceof Error ? <p class="problem" role="alert">{planned.message}</p> : <Command cli={planned.cli}/>}
      {state.problem && <p class="problem" role="alert"><Failure problem={state.problem}/></p>}
      <div class="acts">
        <button class={plan?.confirm === undefined ? 'main' : 'danger'} disabled={!ready} aria-busy={state.busy}>
          {action.button}
        </button>
        <CloseButton>{state.busy ? 'Close' : 'Cancel'}</CloseButton>
      </div>
    </form>
  </Dialog>;
}

export function Failure({problem}: {problem: Problem}) {
  return <>
    {problem.maybe ? 'The outcome is not known, so check before you try again: ' : 'This was refused: '}
    <ProblemText problem={problem}/>
  </>;
}

/** A button that opens the dialog of an action. */
export function Act({action, kind, children}: {action: () => Action; kind?: string; children: ComponentChildren}) {
  return <button type="button" class={kind} onClick={() => ask(action())}>{children}</button>;
}

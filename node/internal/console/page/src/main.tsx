import 'uplot/dist/uPlot.min.css';
import './style.css';

import {render} from 'preact';

import {App} from './app';

const root = document.getElementById('console');
if (root) render(<App/>, root);

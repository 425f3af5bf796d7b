import {useLayoutEffect, useRef, useState} from 'preact/hooks';
import uPlot from 'uplot';

import {clock, short, zoneName} from '../format';
import {zone} from '../settings';
import {useStore} from '../store';
import {theme} from '../theme';
import {Unit, Unknown} from './parts';

export interface Line {
  name: string;
  /** A negative value is a step without a figure. */
  values: number[];
  color: 'accent' | 'soft' | 'bad';
}

interface Props {
  title: string;
  unit: string;
  /** The time of each value. */
  times: number[];
  lines: Line[];
}

const height = 168;
const shortestSpanMs = 5 * 60_000;

/** A canvas does not know CSS variables, so an element resolves the color. */
function resolve(box: HTMLElement, variable: string): string {
  box.style.color = `var(--${variable})`;
  return getComputedStyle(box).color;
}

function options(box: HTMLElement, colors: string[], onCursor: (at?: number) => void): uPlot.Options {
  const axis = {stroke: resolve(box, 'soft'), font: '12px system-ui, sans-serif', ticks: {show: false}};
  const minutes = [1, 2, 5, 10, 15, 30].map(m => m * 60_000);
  return {
    width: box.clientWidth,
    height,
    ms: 1,
    padding: [10, 18, 0, 0],
    legend: {show: false},
    cursor: {y: false, drag: {x: false}},
    scales: {
      x: {range: (_, first, last) => [Math.min(first, last - shortestSpanMs), last]},
      y: {range: (_, __, top) => [0, uPlot.rangeNum(0, Math.max(1, top), 0.1, true)[1]]},
    },
    axes: [
      {...axis, grid: {show: false}, size: 26, space: 70, incrs: minutes,
        values: (_, times) => times.map(t => clock(t).slice(0, 5))},
      {...axis, grid: {stroke: resolve(box, 'rule'), width: 1}, size: 46, space: 40, values: (_, ys) => ys.map(short)},
    ],
    series: [{}, ...colors.map(color => ({
      stroke: resolve(box, color),
      fill: colors.length === 1 ? resolve(box, 'wash') : undefined,
      width: 1.75,
      points: {show: false},
    }))],
    hooks: {setCursor: [u => onCursor(u.cursor.idx ?? undefined)]},
  };
}

/** Lines over time, from zero. The pointer and the arrow keys read values. */
export function Plot({title, unit, times, lines}: Props) {
  const box = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<uPlot>();
  const [at, setAt] = useState<number>();
  const look = useStore(theme) + useStore(zone);
  const colors = lines.map(line => line.color).join();

  useLayoutEffect(() => {
    const element = box.current;
    if (!element) return;
    const made = new uPlot(options(element, colors.split(','), setAt), undefined, element);
    const resizes = new ResizeObserver(() => {
      if (element.clientWidth > 0) made.setSize({width: element.clientWidth, height});
    });
    resizes.observe(element);
    setPlot(made);
    return () => {
      resizes.disconnect();
      made.destroy();
    };
  }, [look, colors]);

  useLayoutEffect(() => {
    plot?.setData([times, ...lines.map(line => line.values.map(v => v < 0 ? null : v))]);
  }, [plot, times, lines]);

  const step = (e: KeyboardEvent) => {
    const by = {ArrowLeft: -1, ArrowRight: 1, PageUp: -30, PageDown: 30}[e.key];
    if (!by || !plot) return;
    e.preventDefault();
    const to = Math.max(0, Math.min(times.length - 1, (at ?? times.length - 1) + by));
    plot.setCursor({left: plot.valToPos(times[to] ?? 0, 'x'), top: 0});
  };
  const valueOf = (line: Line) => line.values[at ?? times.length - 1] ?? -1;
  const peak = Math.max(...lines.flatMap(line => line.values));

  return <figure class="plot">
    <figcaption>
      <h3>{title}<Unit>{unit}</Unit></h3>
      <p aria-live={at === undefined ? 'off' : 'polite'}>
        {at !== undefined && <time>{clock(times[at] ?? 0)}</time>}
        {lines.map(line => <span class={line.name && `key ${line.color}`}>
          {' '}{line.name} {valueOf(line) >= 0 && <b>{short(valueOf(line))}</b>}
        </span>)}
        {lines.some(line => valueOf(line) < 0) && <Unknown/>}
      </p>
    </figcaption>
    <div ref={box} class="canvas" tabIndex={0} role="img" onKeyDown={step}
      onBlur={() => plot?.setCursor({left: -10, top: -10})}
      aria-label={`${title}, ${unit}, times in ${zoneName()}. ${peak < 0 ? 'No data' : `Highest ${short(peak)}`}.`}/>
  </figure>;
}

/** A line without axes. The line shows the shape, and the number beside it the size. */
export function Spark({values}: {values: number[]}) {
  const [width, high] = [96, 20];
  const top = Math.max(1, ...values);
  const path = values.map((v, i) => {
    const point = `${(1 + i / Math.max(1, values.length - 1) * (width - 2)).toFixed(1)} ` +
      (high - 1.5 - v / top * (high - 4)).toFixed(1);
    return v < 0 ? '' : ((values[i - 1] ?? -1) < 0 ? 'M' : 'L') + point;
  });
  return <svg class="spark" width={width} height={high} aria-hidden="true"><path d={path.join('')}/></svg>;
}

/** Places the steps of a run from top to bottom, and overlapping ones side by side. */
import type { Step } from './run';

type Span = Pick<Step, 'firstVersion' | 'lastVersion' | 'state' | 'compensation'>;

/** Steps that overlap, directly or through others. Those of one lane follow each other. */
export type Stage = number[][];

export interface Box {
  x: number;
  y: number;
  width: number;
  height: number;
}

export interface Graph {
  width: number;
  height: number;
  /** By step. */
  nodes: Box[];
  wires: { y: number; height: number; path: string; isFaint: boolean }[];
  labels: { y: number; kind: 'parallel' | 'race' | 'many'; count: number }[];
  /** Around the steps of a stage that is too wide for lanes. */
  frames: Box[];
  /** Where the answer is. */
  end: number;
}

const MOST_LANES = 4;
const [NARROW, WIDE, GAP, MARGIN] = [124, 188, 14, 16];
const [HEAD, STRIP, SPACE, BEND] = [44, 25, 20, 7];
/** The lower edge of the saga's name. */
const TOP = 38;

export function stagesOf(steps: Span[]): Stage[] {
  const stages: Stage[] = [];
  let [lanes, ends, end]: [Stage, number[], number] = [[], [], -1];
  steps.forEach(({ firstVersion, lastVersion }, index) => {
    if (firstVersion > end) {
      [lanes, ends] = [[], []];
      stages.push(lanes);
    }
    // A step follows the one that ended last before it. A stage with more lanes is not drawn as lanes.
    const before =
      lanes.length > MOST_LANES ? -1 : Math.max(-1, ...ends.filter((it) => it < firstVersion));
    const lane = before < 0 ? lanes.length : ends.indexOf(before);
    (lanes[lane] ??= []).push(index);
    ends[lane] = lastVersion ?? Infinity;
    end = Math.max(end, ends[lane]);
  });
  return stages;
}

/** The number of steps that `layOut` draws side by side. */
export function breadth(stages: Stage[]): number {
  return stages.reduce(
    (most, lanes) => (lanes.length > MOST_LANES ? Math.max(most, 2) : Math.max(most, lanes.length)),
    1,
  );
}

export function layOut(steps: Span[], room: number, hasEnd: boolean): Graph {
  const stages = stagesOf(steps);
  const width = Math.max(room, breadth(stages) * (NARROW + GAP) - GAP + 2 * MARGIN);
  const middle = width / 2;
  const graph: Graph = { width, height: 0, nodes: [], wires: [], labels: [], frames: [], end: 0 };
  const isFaint = (index: number) => steps[index]?.state === 'abandoned';
  const wire = (
    from: number,
    top: number,
    to: number,
    bottom: number,
    turn: number,
    isFaint = false,
  ) => {
    const side = Math.sign(to - from) * Math.min(BEND, Math.abs(to - from) / 2);
    const bend = side
      ? `V${turn - BEND}q0 ${BEND} ${side} ${BEND}H${to - side}q${side} 0 ${side} ${BEND}`
      : '';
    graph.wires.push({
      y: top,
      height: bottom - top,
      path: `M${from} ${top}${bend}V${bottom}`,
      isFaint,
    });
  };
  const place = (index: number, lane: number, lanes: number, y: number): Box => {
    const own = Math.min(WIDE, (width - 2 * MARGIN + GAP) / lanes - GAP);
    const x = middle + (lane - lanes / 2) * (own + GAP) + GAP / 2;
    return (graph.nodes[index] = {
      x,
      y,
      width: own,
      height: HEAD + (steps[index]?.compensation ? STRIP : 0),
    });
  };

  let y = TOP;
  for (const [at, lanes] of stages.entries()) {
    const [all, top] = [lanes.flat(), y];
    y += lanes.length > 1 ? 2.2 * SPACE : SPACE;
    if (lanes.length > 1) {
      const isRace =
        all.some(isFaint) && all.every((it) => isFaint(it) || steps[it]?.state === 'done');
      const kind =
        lanes.length > MOST_LANES ? 'many' : isRace && !all.every(isFaint) ? 'race' : 'parallel';
      graph.labels.push({ y: top + SPACE, kind, count: all.length });
    }
    if (lanes.length > MOST_LANES) {
      wire(middle, top, middle, top + SPACE, 0);
      let bottom = y;
      all
        .sort((a, b) => a - b)
        .forEach((index, order) => {
          if (order % 2 === 0 && order) y = bottom + GAP;
          bottom = Math.max(bottom, y + place(index, order % 2, 2, y).height);
        });
      y = bottom + GAP;
      graph.frames.push({
        x: MARGIN / 3,
        y: top + SPACE,
        width: width - (2 * MARGIN) / 3,
        height: y - top - SPACE,
      });
      continue;
    }
    const tails = lanes.map((lane, column) => {
      let tail = { x: middle, y: top, isFaint: false };
      for (const [order, index] of lane.entries()) {
        const box = place(index, column, lanes.length, order ? tail.y + SPACE : y);
        const x = box.x + box.width / 2;
        wire(tail.x, tail.y, x, box.y, top + SPACE, isFaint(index));
        tail = { x, y: box.y + box.height, isFaint: isFaint(index) };
      }
      return tail;
    });
    y = Math.max(...tails.map((tail) => tail.y));
    if (lanes.length > 1 && (hasEnd || at < stages.length - 1)) {
      y += SPACE + BEND;
      for (const tail of tails) wire(tail.x, tail.y, middle, y, y - SPACE / 2, tail.isFaint);
      y -= SPACE / 2;
    }
  }
  if (hasEnd) wire(middle, y, middle, y + SPACE, 0);
  graph.end = y + SPACE;
  graph.height = graph.end + (hasEnd ? HEAD : 0);
  return graph;
}

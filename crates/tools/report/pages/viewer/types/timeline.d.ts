// The timelines and their controls. Lengths are in CSS pixels.

import type { TimelineTheme } from "#viewer/timeline.mjs";
import type { Point } from "#viewer/types/dom.d.ts";
import type { Fault, Interval, Message, Operation, Run } from "#viewer/types/model.d.ts";

export interface Band {
  y: number;
  height: number;
}

export interface HostRow extends Band {
  host: number;
  isNode: boolean;
  top: number;
  /** The height of the role bar. */
  ribbon: number;
}

export interface TimelineRows {
  width: number;
  height: number;
  /** The width of the labels on the left. */
  gutter: number;
  axis: Band;
  faults: Band & { lanes: number; laneOf: Map<number, number> };
  hosts: HostRow[];
  rowOf: Map<number, HostRow>;
  density: Band;
  lanes: Band & { pitch: number; clients: number[] };
  /** The top of each client's lane. */
  laneOf: Map<number, number>;
  charts: PlacedChart[];
}

export interface SiteChart {
  title(planned: Operation[], acked: Operation[]): string;
  draw(
    context: CanvasRenderingContext2D,
    operations: Operation[],
    area: Band,
    scale: TimeScale,
    colours: TimelineTheme,
  ): void;
}

export interface PlacedChart extends SiteChart, Band {
  site: number;
}

export interface TimeScale extends Interval {
  left: number;
  right: number;
  perMs: number;
  x(t: number): number;
  t(x: number): number;
}

export interface VisibleMessages {
  shown: Message[];
  routine: number;
  filtered: number;
  arrows: boolean;
}

export interface TimelineFrame {
  scale: TimeScale;
  messages: VisibleMessages;
}

export interface Arrow {
  x0: number;
  y0: number;
  x1: number;
  y1: number;
  /** The edge of the receiver's row, even if the arrow ends before it. */
  yTo: number;
}

/** A line between two operations of a certificate. */
export interface Connector {
  a: Point & { operation: Operation };
  b: Point & { operation: Operation };
  check: string;
  chosen: boolean;
}

/** Something that a timeline shows. At most one field is set. */
export interface TimelineItem {
  operation?: Operation;
  message?: Message;
  fault?: Fault;
  node?: number;
  host?: number;
}

export interface SearchMatch extends TimelineItem {
  run: Run;
  t: number;
  label: string;
}

export type SelectOperation = (operation: Operation) => void;

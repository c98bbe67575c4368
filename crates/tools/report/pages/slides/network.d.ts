// Runs with traced requests, and their pictures. Times are in simulated ms, and parts are named by their indexes.

import type { NetworkPart, SpanType } from "#json";
import type { Slide } from "#slides/types.d.ts";
import type { Curve, Pen } from "#viewer/types/cluster_diagram.d.ts";
import type { Box, Point, ShapeChildren } from "#viewer/types/dom.d.ts";

export interface Period {
  from: number;
  until: number;
}

/** The class of a request. Its `style` selects a colour and a shape, which are the same in all runs of a lesson. */
export interface RequestClass {
  name: string;
  style: number;
}

/** A phase of a request, a slot that is in use, or work whose client has left. An `error` is a message with which a
 * request learns that it has failed. What is held at a machine without slots is `foreign`: other users' work in its queue. */
export interface Span extends Period {
  type: SpanType;
  role: "request" | "error" | "slot" | "foreign" | "abandoned";
  requestClass: RequestClass;
}

export interface Request extends Period {
  outcome: "served" | "failed" | "unfinished";
  requestClass: RequestClass;
  spans: Span[];
}

export interface Fault extends Period {
  part: number;
  /** The other end of the link that has the fault, or null if the part has it. */
  to: number | null;
  text: string;
}

export interface NetworkRun {
  noun: string;
  parts: NetworkPart[];
  /** The types of the messages, in the order of their first use. */
  routes: SpanType[];
  faults: Fault[];
  requests: Request[];
  /** The spans that belong to no request. */
  resources: Span[];
}

/** What one panel of a slide shows of its run: the selected requests, and the faults during the slide. */
export interface Excerpt extends NetworkRun {
  /** Whether each part is out of focus. */
  isDimmed: boolean[];
}

/** One direction of a span between two parts. */
export interface Message extends Period {
  span: Span;
  sender: number;
  receiver: number;
  label: string;
}

/** A message that is drawn. `number` counts those of its sort, so that a short link can show fewer. */
export interface Flight extends Message {
  number: number;
}

/** How the dot of a request looks. */
export interface Marker {
  requestClass: RequestClass;
  /** `foreign` is the work of users who are not traced, and `idle` a slot that is held without being used. */
  state: "first" | "retry" | "abandoned" | "error" | "foreign" | "idle";
}

export interface Dot {
  marker: Marker;
  centre: Point;
}

export type TrayKind = "slots" | "waiting" | "working";

/** The requests or slots that a part has in one state. */
export interface Tray {
  kind: TrayKind;
  /** The number of slots, if that is limited. */
  limit: number | null;
  /** The count at which the tray is drawn full. Similar parts have the same one in all panels. */
  scale: number;
  spansAt(t: number): Span[];
}

export interface Link {
  /** The part that starts the exchanges, and the other one. */
  ends: [number, number];
  /** The sorted times at which a request first used the link during the slide. */
  uses: number[];
  /** The sorted times of all messages from the first end during the slide, including retries. */
  sent: number[];
  /** The links to similar parts from the same one, including this link. */
  alternatives: Link[];
  /** A sample of the messages, each with the period in which it is drawn. */
  flightsAt(t: number): Flight[];
  /** The most of them that are delivered at one time. */
  mostFlights: number;
}

/** The traffic of one panel, indexed by time. */
export interface Traffic {
  excerpt: Excerpt;
  /** The trays of each part. */
  trays: Tray[][];
  links: Link[];
  /** The sorted times at which requests ended during the slide. */
  outcomes: { served: number[]; failed: number[] };
  /** The part at which the served requests end, if that is the same for all. */
  destination: number | null;
  /** The markers that occur, by their text in the legend, and the time of their first use. */
  markers: Map<string, { marker: Marker; since: number }>;
}

/** The box of a part, and the places of its contents. */
export interface Card {
  box: Box;
  icon: Box | null;
  name: { lines: string[]; box: Box; align: "left" | "centre" };
  /** A caption without lines has room only for its number. */
  trays: { tray: Tray; box: Box; caption: { box: Box; lineCount: number } | null }[];
  /** The place for the label of a fault. */
  badge: Box;
}

export interface FlowLayout extends Fit {
  cards: Card[];
  /** The path of each link, from its first end to its second. */
  paths: Curve[][];
}

/** What the functions that paint one panel of the flow view at time `t` share. */
export interface FlowFrame {
  slide: Period;
  traffic: Traffic;
  layout: FlowLayout;
  /** The most messages that a link of the slide carries, and the number of flights for which one dot stands. */
  linkScale: { mostSent: number; flightsPerDot: number };
  area: Box;
  t: number;
}

export interface SequenceRow extends Period {
  kind: "message" | "note" | "fault" | "served" | "failed" | "omission";
  text: string;
  /** The sender and the receiver, or the part or link that the row is about. */
  parts: number[];
  span?: Span;
}

export interface LegendEntry {
  text: string;
  /** The longest text that the entry will have, if that changes. */
  widestText?: string;
  paintSymbol(pen: Pen, box: Box): ShapeChildren;
}

/** How well a layout suits its font size. */
export interface Fit {
  /** False if something is cut off or left out that a smaller font would show. */
  fits: boolean;
  /** Whether nothing has its compact form. Only then is a font larger than the usual one. */
  isRoomy: boolean;
}

/** The panels of a slide, laid out at one size. */
export interface Arrangement extends Fit {
  paint(pen: Pen, panel: number, t: number): ShapeChildren[];
}

/** A way to draw traced requests. */
export interface View {
  arrange(slide: Slide, area: Box, em: number): Arrangement;
  /** Returns sentences that say what a panel shows. */
  describe(slide: Slide, panel: number, t: number): string[];
}

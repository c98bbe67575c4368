// A cluster diagram as plain data, and its layout. Nothing here refers to a run, so any page can build a diagram.

import type { DirectedLink } from "#viewer/types/data.d.ts";
import type { Box, Point } from "#viewer/types/dom.d.ts";

/** Everything that one frame shows. Links and messages refer to nodes and clients by their IDs. */
export interface ClusterDiagram {
  sites: ClusterSite[];
  /** Links that separate the nodes into sides are drawn as a partition line, and others with a cross. */
  blockedLinks?: DirectedLink[];
  messages?: DiagramMessage[];
  /** The text on the line that joins conflicting receipts, such as `sold twice`. */
  conflictLabel?: string;
  /** Sets of nodes to outline. A node that is in several is marked. */
  groups?: { name: string; nodes: number[] }[];
  /** If set, each node is a row of a table with this many log indexes, as in figure 7 of the Raft paper. */
  logColumns?: number;
}

export type Tone = "" | "good" | "bad" | "grey" | "warn" | "vote";

export interface TonedText {
  text: string;
  tone: Tone;
}

export interface ClusterSite {
  name: string;
  nodes: DiagramNode[];
  /** The most important first, because the last are omitted where space is short. They are drawn in the order of IDs. */
  clients?: DiagramClient[];
  isUnavailable?: boolean;
}

export interface DiagramNode {
  id: number;
  name: string;
  /** A partial leader leads only some of the keys. */
  role?: "leader" | "partial leader" | "candidate" | "follower";
  /** A short text beside the name, such as `standby`. */
  detail?: string;
  /** If set, the detail has the colour of this term. */
  term?: number;
  /** What has stopped the node, such as `crashed`. It replaces the detail. */
  fault?: string | null;
  /** A text below the node, such as the number of its votes. */
  badge?: TonedText | null;
  /** How much of its timeout has passed, from 0 to 1. A leader has no timer. */
  timer?: number | null;
  isDimmed?: boolean;
  /** Draws a ring around the node. */
  isHighlighted?: boolean;
  /** Oldest first. The newest entries that fit are drawn. If no node has a log, no space is reserved for logs. */
  log?: DiagramEntry[];
  /** From 0 to 1, while the crown appears. */
  crownOpacity?: number;
}

/** A log entry. It is drawn with its text or, if it has none, as a small cell with its term. */
export interface DiagramEntry {
  state: "uncommitted" | "committed" | "deleted";
  text?: string;
  index?: number;
  term?: number;
  /** Draws the text in grey, because the entry is not the subject. */
  isMuted?: boolean;
}

export interface DiagramClient {
  id: number;
  name: string;
  ticket?: DiagramTicket | null;
  isDimmed?: boolean;
}

/** A good ticket is a receipt. Bad tickets are conflicting receipts, and a line joins those that are not void. */
export interface DiagramTicket extends TonedText {
  isVoid?: boolean;
  opacity?: number;
}

/** A part of the diagram. One field is set. */
export interface DiagramTarget {
  node?: number;
  link?: number[];
  client?: number;
  /** The `id` of a message. */
  message?: string;
  partition?: true;
}

export interface DiagramMessage {
  from: DiagramTarget;
  to: DiagramTarget;
  /** From 0 at the sender to 1 at the receiver, or at the place where the message is dropped. */
  progress: number;
  kind: MessageKind;
  /** A dropped message stops at the partition, at a stopped receiver, or else halfway. */
  isDropped?: boolean;
  /** Draws an arrow from the sender. Otherwise, only the message itself is drawn. */
  hasArrow?: boolean;
  /** It is omitted if it would cover another text. */
  label?: string;
  /** If set, the message can be selected. */
  id?: string;
  opacity?: number;
}

export type MessageKind = "heartbeat" | "vote" | "copy" | "request" | "receipt" | "other";

export type DiagramTheme = Record<
  "ink" | "faint" | "line" | "well" | "paper" | "accent" | "good" | "bad" | "warn" | "vote",
  string
>;

export interface DiagramSize {
  width: number;
  height: number;
  /** Clients are omitted to keep the text this large. It is smaller only if the nodes would not fit otherwise. */
  minFontSize?: number;
  /** A smaller text leaves more space for the labels of messages. */
  maxFontSize?: number;
}

/** The sites on one side of the links. */
export interface DiagramColumn {
  /** The direction from the links to the logs: -1 for left, and 1 for right. */
  outward: number;
  /** The x coordinates of the edges of the sites, and of the ends of the links. */
  inner: number;
  outer: number;
  port: number;
}

/** The row of a node or client. The point is where its links end. */
export interface DiagramRow extends Point {
  column: DiagramColumn;
  /** Where a partition line passes above the row. */
  top: number;
  /** The node, or the client's ticket. */
  body: Box;
  /** The space for the log, or for the client's name. */
  side: Box;
}

export interface ClusterLayout {
  /** The font size, to which all other lengths are proportional. */
  em: number;
  /** The part of the given area that the diagram uses. */
  bounds: Box;
  /** The x coordinate between the columns. */
  middle: number;
  sites: { site: ClusterSite; title: Box; panel: Box; column: DiagramColumn }[];
  nodes: Map<number, DiagramRow>;
  clients: Map<number, DiagramRow>;
}

/** The colours and the font size of a picture. */
export interface Pen {
  theme: DiagramTheme;
  em: number;
}

/** What the functions that paint a diagram share. */
export interface Paint extends Pen {
  diagram: ClusterDiagram;
  layout: ClusterLayout;
}

/** A cubic Bézier curve. */
export type Curve = [Point, Point, Point, Point];

export interface ClusterViewOptions {
  /** The start of the accessible names of the picture and its buttons. */
  title: string;
  /** Whether links and the partition are buttons. By default, only links are. */
  targets?: ("link" | "partition")[];
  /** If set, every node, and every message with an ID, is a button. The position is in the viewport. */
  onSelect?: ((target: DiagramTarget, position: Point) => void) | null;
  /** Whether the text is as large as that around the picture, rather than as large as possible. */
  inheritsFontSize?: boolean;
  /** If set, every client is a button too, with this label. */
  labelClient?: ((client: DiagramClient) => string) | null;
}

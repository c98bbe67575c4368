// A cluster diagram as plain data, and its layout. Nothing here refers to a run, so any page can build a diagram.

import type { DirectedLink } from "#viewer/types/data.d.ts";
import type { Box, Point } from "#viewer/types/dom.d.ts";

/** Everything that one frame shows. Links and messages refer to nodes and clients by their IDs. */
export interface ClusterDiagram {
  sites: ClusterSite[];
  /** Links that separate the nodes into sides are drawn as a partition line, and others with a cross. */
  blockedLinks?: DirectedLink[];
  /** Texts on the links between two nodes, such as delays. */
  linkLabels?: (TonedText & { link: number[] })[];
  messages?: DiagramMessage[];
  /** If set, each node is a row of a table with this many log indexes, as in figure 7 of the Raft paper. */
  logColumns?: number;
}

export type Tone = "" | "good" | "bad" | "grey";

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
  /** A short text beside the name, such as `term 2` or `standby`. */
  detail?: string;
  /** What has stopped the node, such as `crashed`. It replaces the detail. */
  fault?: string | null;
  /** How many nodes store the leader's newest entry, such as `2 of 5`. */
  counter?: TonedText | null;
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
}

export interface DiagramMessage {
  from: DiagramTarget;
  to: DiagramTarget;
  /** From 0 at the sender to 1 at the receiver. */
  progress: number;
  kind: "data" | "vote" | "receipt" | "routine" | "dropped";
  opacity?: number;
}

export type DiagramTheme = Record<"ink" | "faint" | "line" | "well" | "paper" | "accent" | "good" | "bad", string>;

export interface DiagramSize {
  width: number;
  height: number;
  /** Clients are omitted to keep the text this large. It is smaller only if the nodes would not fit otherwise. */
  minFontSize?: number;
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

/** What the functions that paint a diagram share. */
export interface Paint {
  diagram: ClusterDiagram;
  layout: ClusterLayout;
  theme: DiagramTheme;
  em: number;
}

/** A cubic Bézier curve. */
export type Curve = [Point, Point, Point, Point];

export interface ClusterViewOptions {
  /** The start of the accessible names of the picture and its buttons. */
  title: string;
  /** If set, every node and link is a button. The position is in the viewport. */
  onSelect?: ((target: DiagramTarget, position: Point) => void) | null;
  /** If set, every client is a button too, with this label. */
  labelClient?: ((client: DiagramClient) => string) | null;
}

// What the cluster diagrams derive from a run: its scenes, captions and playback.

import type { Layer } from "#json";
import type { DiagramTarget, Tone, TonedText } from "#viewer/types/cluster_diagram.d.ts";
import type { Point } from "#viewer/types/dom.d.ts";
import type {
  Conflict,
  Downtime,
  Interval,
  LogRecord,
  Operation,
  Partition,
  Run,
  VoteCount,
} from "#viewer/types/model.d.ts";
import type { View } from "#viewer/view.mjs";

export interface NodeStatus {
  node: number;
  /** The fraction of the shards that the node leads. */
  leaderFraction: number;
  since: number;
  isCandidate: boolean;
  term: number | null;
  lowestTerm: number;
  stop: Downtime["kind"] | null;
}

export interface Cluster extends Partition {
  run: Run;
  t: number;
  states: Map<number, NodeStatus>;
}

export interface Scene extends Cluster {
  unavailable: Set<number>;
  logs: Map<number, LogRecord[]>;
  pair: Conflict | null;
  loss?: Conflict | null;
  tickets: Ticket[];
  /** The key of the seat to which the tickets refer. */
  seat?: number;
  saleClaims?: Claim[];
  claims?: Claim[];
  caption?: TonedText[];
}

export interface Ticket extends TonedText {
  client: number;
  since: number;
  isVoid?: boolean;
}

/** The details of each kind of claim. */
interface ClaimDetails {
  conflict: { operations: Operation[] };
  lost_write: { operations: Operation[] };
  lost_writes: { count: number };
  violation: { check: string; at: number };
  takeover: { node: number };
  local_takeover: { node: number; term: number; site: string; standby: number; isNew: boolean };
  split_brain: { nodes: number[] };
  leader: { node: number; term: number };
  new_leader: { node: number; term: number };
  elected: { node: number; term: number };
  leaders: { nodes: number[] };
  leader_without_quorum: { node: number; term: number } & VoteCount;
  leader_down: { node: number; term: number };
  election: { nodes: number[]; term: number };
  no_leader: object;
  leaderless_majority: { nodes: number[] };
  stale_leaders: { nodes: number[]; term: number; acknowledged: number | null };
  stall: { nodes: number[] };
  standby_isolated: { node: number };
  no_quorum: { sites: string[] } & VoteCount;
  down: { nodes: number[] };
  paused: { nodes: number[] };
  partition: object;
  links_down: { count: number };
  client_links_down: object;
  running: object;
  wants: { purchase: Operation };
  waits: { purchase: Operation; quorum: VoteCount | null };
  receipt: { purchase: Operation };
  no_receipt: { purchase: Operation };
  taken: { purchase: Operation };
  sold_once: { purchase: Operation };
  oversold: { purchases: Operation[] };
  overwritten: { winner: Operation; losers: Operation[]; isLaterWrite: boolean };
  minority_entry: { purchase: Operation } & VoteCount;
  deleted_entry: { purchase: Operation; nodes: number[] };
  concurrent_leaders: { nodes: number[] };
}

export type ClaimKind = keyof ClaimDetails;
export type Claim<Kinds extends ClaimKind = ClaimKind> = {
  [Kind in Kinds]: { kind: Kind } & ClaimDetails[Kind];
}[Kinds];
export type ClaimSentences = { [Kind in ClaimKind]: [Tone, (claim: Claim<Kind>, run: Run) => string] };

export type SelectOnDiagram = (run: Run, target: DiagramTarget, position: Point) => void;

export interface FrameOptions {
  /** Simulated time per unit of real time. At 0, everything that has happened is fully drawn, and nothing later. */
  speed: number;
  /** The parts to draw. The default is all of them. */
  layers?: Layer[];
  /** The names of the nodes and clients to emphasize. If there are any, the others are dimmed. */
  focus?: string[];
  /** Messages that have arrived or been dropped since this time stay as arrows. */
  since?: number;
  /** Leaves out the tickets and the messages of clients. */
  hidesRequests?: boolean;
  showsAllMessages?: boolean;
  showsIdleCustomers?: boolean;
}

/** An interval around an event, in which playback is slow. */
export interface PlaybackHighlight extends Interval {
  at: number;
  speed: number;
}

export interface OverviewOptions {
  title: string;
  runs: Run[];
  view: View;
  seat?: number;
  onSelect?: SelectOnDiagram | null;
  heading?: HTMLElement;
}

export interface Overview {
  highlights: PlaybackHighlight[];
  endTime: number;
  invalidate(): void;
  fit(): void;
}

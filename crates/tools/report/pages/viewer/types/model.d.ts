// The model that the viewer derives from the data of a run. Times are in milliseconds, unless stated otherwise.

import type { DropReason, FaultData, OutcomeSummary, Role, SiteData, SpanKind } from "#json";
import type { StateReplay } from "#viewer/node_state.mjs";
import type { RaftSteps } from "#viewer/raft_steps.mjs";
import type { DiagramEntry } from "#viewer/types/cluster_diagram.d.ts";
import type { Cell, DirectedLink } from "#viewer/types/data.d.ts";

export interface Interval {
  from: number;
  until: number;
}

/** A run, as `buildRun` returns it. */
export interface Run {
  /** The position among the runs of the page. */
  index: number;
  system: string;
  outcome: OutcomeSummary;
  because: string | null;
  safetyChecks: boolean[];
  end: number;
  heartbeatMs: number;

  names: string[];
  nodes: number[];
  sites: SiteData[];
  siteOfHost: Map<number, number>;
  siteOfClient: Map<number, number>;
  name(host: number): string;
  clientName(client: number): string;
  seat(key: number): string;
  hasKeyNames: boolean;
  buyerOf(value: number | null): string | number | null;

  events: Events;
  messages: Message[];
  faults: Fault[];
  operations: Operation[];
  byId: Map<number, Operation>;
  byRequestId: Map<string, Operation>;
  nextOfClient: Map<number, Operation>;

  isRaft: boolean;
  /** Also true for a program that elects leaders, but has no log. */
  hasElections: boolean;
  leaderLabel: string;
  scopes: string[];
  roles: RoleSpan[];
  tenures: Tenure[];
  beliefs: Belief[];
  downtimes: Downtime[];
  commits: Map<number, Commit[]>;
  voterSets: VoterSet[];

  /** The periods in which several nodes considered themselves leader for the same keys. */
  overlaps: GroupSpan[];
  /** The parts of those that the split-brain check has proved. */
  splitBrains: GroupSpan[];
  stalls: Stall[];
  minorityOutages: MinorityOutage[];
  safetyViolations: { check: string; at: number }[];
  evidence: Map<number, { check: string; at: number }[]>;

  // Added by `withSceneIndexes`.
  messageIndex?: { starts: Float64Array; longest: number };
  scene?: SceneIndex;

  // Added for the timelines.
  messageById?: Map<string, Message>;
  siteOperations?: Operation[][];
  replay?: StateReplay;
  requestSpansOf?(operation: number): TracedRequest;
  differenceMarks?: Map<number, string>;

  /** Added when the Raft view first shows the run. */
  raftSteps?: RaftSteps;
  /** The caption of a placeholder, which has only the fields that an empty cluster diagram needs. */
  note?: string;
}

export interface Table {
  rows: number;
  columns: Record<string, (string | number | null)[]>;
  get<Name extends string>(name: Name, row: number): Cell<Name> | null;
}

/** The events of a run, as parallel arrays. */
export interface Events {
  count: number;
  t: Float64Array;
  host: Uint16Array;
  row: Uint32Array;
  /** The kinds of event that occur. */
  names: string[];
  tables: Record<string, Table>;
  /** Returns the kind of event `i`. */
  name(i: number): string;
  /** Returns the description template of event `i`, in which `{field}` is a placeholder. */
  template(i: number): string;
  /** Returns a field of event `i`, or null if the event has no such field. */
  field<Name extends string>(i: number, name: Name): Cell<Name> | null;
}

/** Returns a field of one event. */
export type FieldReader = <Name extends string>(name: Name) => Cell<Name> | null;

export interface Operation {
  id: number;
  client: number;
  requestId: string;
  op: Cell<"op">;
  /** The texts of an operation of another model than the key-value store. */
  request: string | null;
  response: string | null;
  key: number;
  value: number | null;
  expected: number | null;
  planned: number;
  start: number;
  end: number;
  status: Cell<"status">;
  result: Cell<"result"> | null;
  found: number | null;
  /** The node that acknowledged the operation. */
  by: number | null;
  term: number | null;
  attempts: number;

  // Added by `buildRun`.
  clientName?: string;
  seat?: string;
  buyer?: string | null;
}

export interface Message {
  id: string;
  from: number;
  to: number;
  kind: string;
  /** The system's own label, or else the kind. */
  type: string;
  sent: number;
  end: number;
  /** The end, or the arrival of the last copy. */
  last?: number;
  delivery: "open" | "delivered" | "discarded" | "dropped";
  reason: DropReason | null;
  arrivals: number[];
  delay: number;
  held: boolean;
  copies: number;
  isRoutine: boolean;
  cause: Message | null;
  /** The index of the event that sent the message. */
  event: number;
  /** How often the receiver's state had changed when the message arrived. */
  effectsBefore?: number;
}

export interface Fault extends Omit<FaultData, "flaps">, Interval {
  index: number;
  /** The node to which a role resolved. */
  host: number | null;
  flaps: [t: number, isPartitioned: number][];
}

export interface RoleSpan extends Interval {
  node: number;
  /** `all`, or the number of a shard. */
  scope: string;
  role: Role;
  label: string | null;
  term: number;
  event: number;
}

export interface Tenure extends RoleSpan {
  staleFrom: number;
}

/** The leader that a node follows. */
export interface Belief extends Interval {
  node: number;
  leader: number | null;
  term: number;
}

export interface Downtime extends Interval {
  node: number;
  kind: "down" | "paused";
}

export interface Commit {
  t: number;
  index: number;
}

export interface VoterSet {
  t: number;
  voters: number[];
}

export interface VoteCount {
  votes: number;
  voters: number;
}

export interface GroupSpan extends Interval {
  nodes: number[];
}

export interface Stall extends GroupSpan {
  sentence: string;
}

export interface MinorityOutage extends VoteCount {
  fault: Fault;
  minority: number[];
  sites: string[];
  operations: Operation[];
  sent: number;
  acknowledged: number;
}

export interface NodeState {
  node: number;
  up: boolean;
  paused: boolean;
  roles: Map<string, { role: Role; label: string | null; term: number }>;
  term: number | null;
  vote: Vote | null;
  ballot: Vote | null;
  leader: number | null;
  timer: { from: number; duration: number } | null;
  progress: Map<number, { next: number; match: number }>;
  /** Has holes for entries that were not recorded. */
  log: LogEntry[];
  purged: number;
  committed: number | null;
  applied: number | null;
  store: Store;
  /** The time of the last sync. */
  synced: number | null;
  /** The number of writes that the last power loss discarded. */
  lost: number | null;
}

export type NodeStates = Map<number, NodeState>;
export type Store = Map<number, number>;

export interface Vote {
  term: number;
  candidate: number;
  committed: boolean;
}

export interface LogEntry {
  term: number;
  leader: number;
  payload: number | null;
  requestId: string | null;
}

/** A change to a store. Null deletes the key. */
export interface StoreWrite {
  key: number;
  value: number | null;
}

export interface Commands {
  /** By request ID. Undefined if the command has no effect. */
  effects: Map<string, StoreWrite | undefined>;
  /** The command at each applied index. */
  states: { index: number; requestId: string | null }[];
  hasLog: boolean;
  hasCommands: boolean;
  operations: Map<string, Operation>;
}

/** An event that changes the state of a node. */
export interface ReplayedEvent {
  field: FieldReader;
  commands: Commands;
  events: Events;
  i: number;
}

/** A request and what it spent its time on, in microseconds. */
export interface TracedRequest {
  number: number;
  at: number;
  ended: number | null;
  served: boolean | null;
  spans: { category: SpanKind; description: string; from: number; duration: number }[];
}

/** The lookup tables of a run from which its scenes are computed. */
export interface SceneIndex {
  roles: Map<number, RoleSpan[]>;
  shards: number;
  receipts: Operation[];
  ends: Float64Array;
  ofClient: Map<number, Operation[]>;
  starts: Map<number, Float64Array>;
  conflicts: CertifiedPair[];
  /** A lost write, and the operation that proves the loss. */
  loss: CertifiedPair | null;
  clientOf: Map<Message, number>;
  receiptMessages: Set<Message>;
  previousOnRoute: Map<Message, Message | undefined>;
  causes: CauseIndex;
  standby: number | null;
  /** A cache, keyed by the indexes of the active faults. */
  sides: Map<string, Partition>;
  /** Null for a placeholder. */
  logs: LogIndex | null;
  sale: Sale | null;
  featured: FeaturedSale | null;
}

export interface CauseIndex {
  purposes: Map<Message, MessagePurpose>;
  /** The votes that have reached their candidates. */
  votes: { voter: number; candidate: number; term: number; t: number }[];
  /** For each node, in time order. Each lasts until the next. */
  silences: Map<number, Silence[]>;
  /** The median duration of the timers that ran out. */
  typicalTimeout: number | null;
}

export type MessagePurpose = "heartbeat" | "copy" | "vote request" | "vote" | "refusal" | "pre-vote";

/** A period in which a node received nothing from a leader. */
export interface Silence {
  from: number;
  expiredAt: number | null;
}

export interface LogIndex {
  replay: StateReplay;
  deletions: (LogRecord & { node: number; t: number })[];
  /** For a system other than Raft, the writes that each node applied. A node has one until its disk is wiped. */
  writes: Map<number, (Interval & { operation: Operation })[]>;
  highestIndex: number;
}

export interface LogRecord extends Pick<DiagramEntry, "state" | "index" | "term"> {
  operation: Operation | undefined;
}

export interface Conflict {
  operations: Operation[];
  at: number;
}

/** Two operations that a check cites. The diagram shows them at least until their split-brain ends. */
export interface CertifiedPair extends Conflict {
  until: number;
}

export interface Partition {
  links: DirectedLink[];
  /** The same links, as `"from to"`. */
  blockedLinks: Set<string>;
  sides: number[][];
}

export interface Sale {
  purchases: Operation[];
  messages: Map<Message, Operation>;
  /** For each seat, the clients that request it. */
  customersBySeat: Set<number>[];
  applied: AppliedCommand[];
  doubleSales: DoubleSale[];
  /** Times by request ID. */
  acknowledged: Map<string, number>;
}

export interface AppliedCommand {
  node: number;
  t: number;
  requestId: string;
}

export interface DoubleSale extends Conflict {
  key: number;
  resolution: { t: number; winner: Operation; loser: Operation } | null;
}

export interface FeaturedSale extends Interval {
  key: number;
  purchases: Operation[];
  intervals: Interval[];
}

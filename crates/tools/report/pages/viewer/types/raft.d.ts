// The Raft view: steps, messages, sentences and diagrams.

import type { Violation } from "#json";
import type { RaftNarrator } from "#viewer/raft_sentences.mjs";
import type { MenuAction } from "#viewer/types/dom.d.ts";
import type { Fault, Message, NodeState, NodeStates, Run } from "#viewer/types/model.d.ts";

export type RpcPurpose = "vote request" | "vote reply" | "append request" | "append reply";

export interface Rpc {
  message: Message;
  from: number;
  to: number;
  kind: string;
  name: string;
  fields: Record<string, unknown> | null;
  replyEvent: number;
  reply?: Rpc;
  sentIn: Step | null;
  receivedIn: Step | null;

  // Added by `interpretRpcs`.
  purpose?: RpcPurpose | null;
  term?: number | null;
  lastLog?: { index: number; term: number; leader?: number };
  isPreVote?: boolean;
  isAccepted?: boolean | null;
  isInformative?: boolean;

  // Added by `RaftSteps`.
  lostAt?: number;
  lastStep?: number;
}

/** One cause with its consequences on one node. See `RaftSteps`. */
export interface Step {
  node: number;
  cause: number;
  t: number;
  until: number;
  events: number[];
  received: Rpc[];
  sent: Rpc[];
  fault: Fault | null;
  isFaultEnd?: boolean;
  isForced?: boolean;
  hasClientRequest?: boolean;

  // Added once the steps are in order.
  index?: number;
  faults?: Fault[];
  leaderTerm?: number | null;
  violations?: Violation[];
  sentence?: string;
  details?: string;
  hasEffect?: boolean;
  isWarning?: boolean;
  isElection?: boolean;
  isIdle?: boolean;
  isMoment?: boolean;
}

/** What is known about the step that is being described. */
export interface StepContext {
  narrator: RaftNarrator;
  step: Step;
  before: NodeState;
  after: NodeState;
  states: NodeStates;
  name(node: number): string;
  /** The name of the step's node. */
  self: string;
  has(eventKind: string): boolean;
  receivedFor(purpose: RpcPurpose): Rpc[];
  /** The candidates that the node voted for. */
  votes: number[];
  /** The indexes of the new entries. */
  appended: number[];
  isLogChanged: boolean;
}

export interface Clause {
  text: string;
  hasEffect: boolean;
  isWarning?: boolean;
  isElection?: boolean;
}

export interface RaftPosition {
  system?: string | null;
  t?: number;
  node?: number;
  step?: number;
}

/** A node, a message or, without either, the cluster. */
export interface RaftTarget {
  state?: NodeState;
  rpc?: Rpc;
}

export interface RaftViewOptions {
  closeLabel: string;
  onMove(position: RaftPosition): void;
  onClose(position: RaftPosition): void;
  getActions?(target: RaftTarget, run: Run, step: Step): MenuAction[];
  onExtend?(): Promise<boolean>;
  buttons?: HTMLElement[];
}

export interface LogCell {
  term: number | null;
  classes: string[];
}

export interface LogColumn {
  first: number;
  last: number;
  cells: LogCell[];
}

// The views that the server sends to the pages of a class. Types have their Rust names.

export interface Invitation {
  url: string;
  qr_code: string;
}

export interface PhoneView {
  activity: "slides" | "game";
  name: string;
  ballot?: BallotView | null;
  customer?: CustomerView | null;
}

/** A message that fills a phone's screen. Only the page has this type. */
export interface Notice {
  tone?: "" | "yours" | "unknown" | "bad";
  headline: string;
  detail?: string;
}

export type Stage = "question" | "distribution" | "playing" | "result";

/** `voting::Step` in Rust. */
export interface VotingStep {
  slide: number;
  stage: Stage;
}

export interface BallotView {
  slide: number;
  prompt: string;
  choices: string[];
  is_open: boolean;
  choice: number | null;
  answer: number | null;
}

export interface VotingView {
  join_code: string;
  students: number;
  last_class_step: VotingStep | null;
  /** By the number of the slide. */
  tallies: Record<number, { counts: number[]; is_revealed: boolean }>;
}

export type Store = "dual-primary" | "raft";

export type RoundPhase = "joining" | "selling" | "closing" | "closed" | "replaying" | "compared";

export interface CustomerView {
  name: string;
  side: string;
  phase: RoundPhase;
  plays: boolean;
  seat: string | null;
  outcome: OutcomeView | null;
  receipts: Receipt[];
  store: Store | null;
  /** The number of servers that the player can reach, if they are too few for Raft to sell. */
  minority: number | null;
  replay: ReplayView | null;
}

export interface ReplayView {
  store: Store;
  receipts: Receipt[];
}

export type OutcomeView = { how: "asking" | "yours" | "unknown" } | { how: "sold"; to: string | null };

export interface Receipt {
  seat: string;
  /** The owner according to the servers. */
  list: string | null;
  is_good: boolean;
}

export interface TeacherView {
  stores: [live: Store, replay: Store] | null;
  spectators: number;
  phase: RoundPhase;
  number: number;
  length_s: number;
  left_s: number;
  seat: string | null;
  holders: string[];
  is_partitioned: boolean;
  servers: ServerView[];
  players: PlayerView[];
  twice: DoubleBooking[];
  sheet: ResultRow[];
  max_severity: "none" | "crashed" | "partitioned" | "no_majority";
}

export interface ServerView {
  name: string;
  side: number;
  role: "leader" | "candidate" | "follower" | "crashed";
  term: number;
  log: { seat: string; buyer: string; state: "uncommitted" | "committed" | "deleted"; copies: number }[];
}

export interface PlayerView {
  id: number;
  name: string;
  side: number;
  key: string | null;
  is_bot: boolean;
  outcome: "asking" | "yours" | "sold" | "unknown" | null;
}

export interface DoubleBooking {
  seat: string;
  names: string[];
}

export interface ResultRow {
  seat: string;
  runs: SeatResult[];
}

export interface SeatResult {
  receipts: string[];
  /** The owner according to the servers. */
  list: string | null;
  waited: string[];
}

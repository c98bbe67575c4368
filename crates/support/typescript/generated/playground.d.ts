// Generated from Rust by `SNAPSHOTS=overwrite cargo test -p 'schism*' --lib typescript`.

declare module "#json" {
  export type AddedWrite = { at_ms: number, client: number, node?: HostId | null };
  export type BallotView = { slide: number, prompt: string, choices: Array<string>, is_open: boolean, choice: number |
    null, answer: number | null };
  export type CatalogueResponse = { version: string, target: string, scenarios: Array<PlanResponse>, systems:
    Array<string>, kinds: Array<FaultCatalogueEntry> };
  export type CustomerView = { name: string, side: string, phase: RoundPhase, plays: boolean, seat: string | null,
    outcome: OutcomeView | null, receipts: Array<Receipt>, store: Store | null, minority: number | null, replay:
    ReplayView | null };
  export type DoubleBooking = { seat: string, names: Array<string> };
  export type EntryState = "uncommitted" | "committed" | "deleted";
  export type EntryView = { seat: string, buyer: string, state: EntryState, copies: number };
  export type ErrorResponse = { message: string };
  export type FaultSeverity = "none" | "crashed" | "partitioned" | "no_majority";
  export type Invitation = { url: string, qr_code: string };
  export type JsonSeed = number | string;
  export type OutcomeView = { "how": "asking" } | { "how": "yours" } | { "how": "sold", to: string | null } | { "how":
    "unknown" };
  export type PhoneView = { "activity": "slides", name: string, ballot: BallotView | null } | { "activity": "game",
    name: string, customer: CustomerView | null };
  export type PlanResponse = { scenario: string, title: string, description: string, duration_ms: number, operations:
    number, sites: Array<SiteConfig>, nodes: Array<string>, faults: Array<PlannedFault>, systems: Array<string> };
  export type PlannedFault = { description: string, links: Array<[string, string]>, is_partition: boolean, nodes:
    Array<string> } & Fault;
  export type PlayerView = { id: number, name: string, side: number, key: string | null, is_bot: boolean, outcome:
    string | null };
  export type PlaygroundRunConfig = { scenario?: string, toml?: string, seed: JsonSeed, sites?: Array<SiteConfig> |
    null, faults?: Array<Fault> | null, purchases?: Array<Purchase>, writes?: Array<AddedWrite>, duration_ms?: number };
  export type Purchase = { at_ms: number, client: number, key: number };
  export type Receipt = { seat: string, list: string | null | null, is_good: boolean };
  export type ReplayView = { store: Store, receipts: Array<Receipt> };
  export type RequestKind = { "request": "catalogue" } | { "request": "plan", config: PlaygroundRunConfig } | {
    "request": "run", config: PlaygroundRunConfig, systems: Array<string> };
  export type ResultRow = { seat: string, runs: Array<SeatResult> };
  export type RoundPhase = "joining" | "selling" | "closing" | "closed" | "replaying" | "compared";
  export type RunProgress = { done: number, total: number };
  export type RunResponse = { target: string, outcomes: Array<OutcomeSummary>, as_expected: boolean, unexpected:
    Array<string>, file: string, toml: string, command: string, faults: Array<PlannedFault>, viewer_data: string, html:
    string };
  export type SeatResult = { receipts: Array<string>, list: string | null, waited: Array<string> };
  export type ServerView = { name: string, side: number, role: Role | "crashed", term: number, log: Array<EntryView> };
  export type Stage = "question" | "distribution" | "playing" | "result";
  export type Store = "dual-primary" | "raft";
  export type Tally = { counts: Array<number>, is_revealed: boolean };
  export type TeacherView = { stores: [Store, Store] | null, spectators: number, phase: RoundPhase, number: number,
    length_s: number, left_s: number, seat: string | null, holders: Array<string>, is_partitioned: boolean, servers:
    Array<ServerView>, players: Array<PlayerView>, twice: Array<DoubleBooking>, sheet: Array<ResultRow>, max_severity:
    FaultSeverity };
  export type VotingStep = { slide: number, stage: Stage };
  export type VotingView = { join_code: string, students: number, last_class_step: VotingStep | null, tallies: { [key in
    number]: Tally } };
}

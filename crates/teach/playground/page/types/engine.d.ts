// The requests that the engine accepts, and its responses as far as the page reads them. See `src/engine/mod.rs`.

import type { EvidenceChart, LessonRunsView } from "#report/types.d.ts";
import type { PresentationData } from "#slides/types.d.ts";
import type { Outcome, RequestSpanTable } from "#viewer/types/data.d.ts";

export type EngineRequest =
  | { request: "catalogue" }
  | { request: "plan"; config: EngineConfig }
  | RunRequest
  | { request: "lessons" }
  | ({ request: "lesson" } & LessonParams)
  | ({ request: "answer"; answer: string[] } & LessonParams)
  | ({ request: "case" } & CaseProgress);

/** The response to each kind of request that succeeds. */
interface Responses {
  catalogue: Catalogue;
  plan: Plan;
  run: RunResponse;
  lessons: LessonList;
  lesson: LessonPrompt;
  answer: LessonReview;
  case: CaseStudyView;
}

export interface Refusal {
  kind: "refused";
  message: string;
}

export interface Engine {
  request<Sent extends EngineRequest>(request: Sent): Promise<Responses[Sent["request"]] | Refusal>;
  /** Rejects the pending requests with an `AbortError`. */
  stop(): void;
}

export interface RunRequest {
  request: "run";
  config: EngineConfig;
  systems: string[];
}

/** `PlaygroundRunConfig` in Rust. */
export interface EngineConfig {
  seed: string | number;
  scenario?: string;
  toml?: string;
  sites?: SiteConfig[];
  faults?: PlannedFault[];
  purchases?: Purchase[];
  writes?: AddedWrite[];
  duration_ms?: number;
}

export interface SiteConfig {
  name: string;
  nodes: number;
  clients: number;
  standby?: boolean;
}

export interface Purchase {
  at_ms: number;
  client: number;
  key: number;
}

export interface AddedWrite {
  at_ms: number;
  client: number;
  node?: number;
}

/** A fault without its start time. Each kind has further fields, which the page passes on. */
export interface FaultFields {
  fault: string;
  for_ms?: number | null;
  target?: string;
  groups?: string[][];

  // Derived by the engine.
  description?: string;
  links?: [string, string][];
  blocked_links?: [string, string][];
  nodes?: string[];
  origin?: unknown;
}

export interface PlannedFault extends FaultFields {
  at_ms: number;
}

export interface FaultCatalogueEntry {
  name: string;
  impact: string;
  /** The items of the menus. `{a}` and `{b}` in a fault stand for its targets. */
  clicks: { on: "link" | "node"; label: string; fault: FaultFields; for_ms?: number }[];
}

export interface Catalogue {
  kind: "catalogue";
  version: string;
  scenarios: Plan[];
  systems: string[];
  kinds: FaultCatalogueEntry[];
}

export interface Plan {
  /** Absent within the catalogue. */
  kind?: "plan";
  scenario: string;
  title: string;
  description: string;
  duration_ms: number;
  operations: number;
  sites: SiteConfig[];
  faults: PlannedFault[];
  systems: string[];
}

export interface RunResponse {
  kind: "ran";
  target: string;
  outcomes: Outcome[];
  file: string;
  toml: string;
  command: string;
  faults: PlannedFault[];
  /** The runs, compressed as in a report. */
  viewer_data: string;
  html: string;
}

export interface LessonList {
  kind: "lessons";
  lessons: LessonSummary[];
  cases: CaseSummary[];
}

export interface LessonSummary {
  name: string;
  title: string;
  questions: number;
}

export interface CaseSummary {
  name: string;
  title: string;
  minutes: number;
}

export interface LessonParams {
  lesson: string;
  student?: string | null;
  seed?: string | null;
}

export interface LessonPrompt {
  kind: "lesson";
  name: string;
  version: number;
  seed: string;
  title: string;
  background: string[];
  evidence: EvidenceChart[];
  diagrams: NetworkDiagram[];
  questions: OpenQuestion[];
  /** The slides before the first question. */
  presentation: PresentationData;
}

export interface OpenQuestion {
  prompt: string;
  unit: string;
  /** Empty if the answer is a number. */
  choices: string[];
}

export interface NetworkDiagram {
  title: string;
  sites: DiagramSite[];
}

export interface DiagramSite {
  name: string;
  nodes: string[];
  delay_ms: number | null;
}

export interface LessonPresentation extends PresentationData {
  /** A sentence about each slide that is left out. */
  notices: string[];
}

export interface LessonReview extends LessonRunsView {
  kind: "answered";
  seed: string;
  target: string;
  command: string;
  digest: string;
  grades: GradedAnswer[];
  score: number;
  reasons: string[][];
  asked_about: ([claim: string, variant: string] | null)[];
  assumptions: string[];
  modelled: string[];
  takeaway: string[];
  presentation: LessonPresentation;
  file: { name: string; text: string } | null;
}

export interface GradedAnswer {
  answer: string;
  is_correct: boolean;
  is_approximate: boolean;
  solution: string;
  explanation: string;
}

export interface CaseProgress {
  case: string;
  seed?: string;
  requested_evidence?: number[];
  cause?: string;
  fix?: string;
}

export interface CaseStudyView {
  kind: "case";
  name: string;
  title: string;
  seed: string;
  target: string;
  command: string;
  minutes: number;
  used: number;
  situation: string[];
  symptom: string;
  inquiries: InquiryView[];
  requests: { spans: RequestSpanTable; until_us: number } | null;
  causes: string[];
  cause: GradedChoice | null;
  fix: { prompt: string; choices: string[] } | null;
  outcome: { verdict: GradedChoice; ran: string; takeaway: string[]; digest: string } | null;
}

export interface InquiryView {
  prompt: string;
  minutes: number;
  finds: string | null;
}

export interface GradedChoice {
  chosen: string;
  is_correct: boolean;
  solution: string;
  explanation: string;
}

// Generated from Rust by `SNAPSHOTS=overwrite cargo test -p 'schism*' --lib typescript`.

declare module "#json" {
  export type AnswerResponse = { command: string, file: SubmissionFile | null, presentation: LessonPresentation, name:
    string, grades: Array<GradedAnswer>, score: number, reasons: Array<Array<string>>, asked_about: Array<[string,
    string] | null>, assumptions: Array<string>, modelled: Array<string>, takeaway: Array<string>, digest: Digest,
    claims: Array<CheckedClaim>, variants: Array<VariantRunView>, until_us: number, seed: string, target: string };
  export type CaseResponse = { requests: TracedRequests | null, command: string, name: string, title: string, minutes:
    number, used: number, situation: Array<string>, symptom: string, inquiries: Array<InquiryView>, causes:
    Array<string>, cause: GradedChoice | null, fix: FixOptions | null, outcome: FixOutcome | null, seed: string, target:
    string };
  export type CaseSummary = { name: string, title: string, minutes: number };
  export type ChartSeries = { name: string, unit: string, values: Array<number | null> };
  export type CheckedLessonSlide = { network: CheckedNetworkPicture | null } & CheckedSlide;
  export type CheckedNetworkPicture = { view: NetworkView, panels: Array<NetworkPanel> };
  export type ClassroomRequest = { "request": "lessons" } | { "request": "lesson", lesson: string, student?: string,
    seed?: JsonSeed | null } | { "request": "answer", answer: Array<string>, lesson: string, student?: string, seed?:
    JsonSeed | null } | { "request": "case", case: string, seed?: JsonSeed | null, requested_evidence?: Array<number>,
    cause?: string, fix?: string };
  export type EvidenceChart = { title: string, x_axis_name: string, labels: Array<string>, is_timeline: boolean, series:
    Array<ChartSeries>, table: EvidenceTable };
  export type FixOptions = { prompt: string, choices: Array<string> };
  export type FixOutcome = { verdict: GradedChoice, ran: string, takeaway: Array<string>, digest: Digest };
  export type GradedAnswer = { answer: string, is_correct: boolean, is_approximate: boolean, solution: string,
    explanation: string };
  export type GradedChoice = { chosen: string, is_correct: boolean, solution: string, explanation: string };
  export type InquiryView = { prompt: string, minutes: number, finds: string | null };
  export type LessonList = { lessons: Array<LessonSummary>, cases: Array<CaseSummary> };
  export type LessonPresentation = { title: string, runs: Array<LessonRun>, slides: Array<CheckedLessonSlide>, notices:
    Array<string> };
  export type LessonRequest = { lesson: string, student?: string, seed?: JsonSeed | null };
  export type LessonResponse = { student: string | null, presentation: LessonPresentation, name: string, title: string,
    version: number, background: Array<string>, evidence: Array<EvidenceChart>, diagrams: Array<NetworkDiagram>,
    questions: Array<OpenQuestion>, seed: string, target: string };
  export type LessonRun = ShownRun | { name: string, title: string, network: string };
  export type LessonRunsView = { claims: Array<CheckedClaim>, variants: Array<VariantRunView>, until_us: number };
  export type LessonSummary = { name: string, title: string, questions: number };
  export type NetworkFault = { part: number, to: number | null, text: string, from_us: number, until_us: number };
  export type NetworkPanel = { requests: Array<number> | null, result: PanelResult | null };
  export type NetworkPart = { places: Array<string>, kind: PartKind, label: string, column: number, slots: number | null
    };
  export type NetworkRunData = { noun: string, parts: Array<NetworkPart>, faults: Array<NetworkFault>, classes:
    Array<string>, span_types: Array<SpanType>, requests: Array<Array<number>>, held_slots: Array<[number, number,
    number, number]>, abandoned_work: Array<[number, number, number, number]> };
  export type NetworkView = "flow" | "waterfall" | "sequence";
  export type OpenQuestion = { prompt: string, unit: string, choices: Array<string> };
  export type PanelResult = { label: string, value: string };
  export type PartKind = "clients" | "server" | "forwarder" | "queue" | "pool";
  export type SpanType = { kind: SpanKind, label: string, from: number, to: number, is_round_trip: boolean, is_retry:
    boolean };
  export type SubmissionFile = { name: string, text: string };
  export type TracedRequests = { spans: RequestSpanTable, until_us: number };
  export type VariantRunView = { name: string, description: string, naive: boolean, evidence: Array<EvidenceChart>,
    spans: RequestSpanTable };
}

// Generated from Rust by `SNAPSHOTS=overwrite cargo test -p 'schism*' --lib typescript`.

declare module "#json" {
  export type AcceptedAnswers = { "kind": "letters", letters: Array<string> } | { "kind": "range", min: number, max:
    number } | { "kind": "nothing" };
  export type AnswerResponse = { score: number, file: SubmissionFile | null, solutions: Array<Solution>, takeaway:
    Array<string>, see_also: Array<RelatedLesson>, sliders: Array<Slider>, command: string, presentation:
    LessonPresentation, claims: Array<CheckedClaim>, variants: Array<VariantRunView>, assumptions: Array<string>,
    modelled: Array<string>, digest: Digest, seed: string, target: string };
  export type CaseResponse = { requests: RequestSpanTable | null | null, command: string, name: string, title: string,
    minutes: number, used: number, situation: Array<string>, symptom: string, inquiries: Array<InquiryView>, causes:
    Array<string>, cause: GradedChoice | null, fix: FixOptions | null, outcome: FixOutcome | null, seed: string, target:
    string };
  export type CaseSummary = { name: string, title: string, minutes: number };
  export type CheckedLessonSlide = { network: CheckedNetworkPicture | null } & CheckedSlide;
  export type CheckedNetworkPicture = { view: NetworkView, panels: Array<NetworkPanel> };
  export type ClassroomRequest = { "request": "lessons" } | { "request": "lesson", lesson: string, student?: string,
    seed?: JsonSeed | null } | { "request": "results" } & ResultsRequest | { "request": "answer", answer: Array<string>,
    lesson: string, student?: string, seed?: JsonSeed | null } | { "request": "case", case: string, seed?: JsonSeed |
    null, requested_evidence?: Array<number>, cause?: string, fix?: string };
  export type FixOptions = { prompt: string, choices: Array<string> };
  export type FixOutcome = { verdict: GradedChoice, ran: string, takeaway: Array<string>, digest: Digest };
  export type GradedChoice = { chosen: string, is_correct: boolean, solution: string, explanation: string };
  export type InquiryView = { prompt: string, minutes: number, finds: string | null };
  export type LessonList = { lessons: Array<LessonSummary>, cases: Array<CaseSummary> };
  export type LessonPresentation = { title: string, runs: Array<LessonRun>, slides: Array<CheckedLessonSlide>, notices:
    Array<string> };
  export type LessonRequest = { lesson: string, student?: string, seed?: JsonSeed | null };
  export type LessonResponse = { student: string | null, presentation: LessonPresentation, name: string, title: string,
    version: number, background: Array<string>, evidence: Array<EvidenceTable>, questions: Array<OpenQuestion>, seed:
    string, target: string };
  export type LessonRun = ShownRun | { name: string, title: string, network: string };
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
  export type RecordedLesson = { lesson: LessonResponse, results: ResultsResponse };
  export type RelatedLesson = { lesson: string, topic: string };
  export type ResultsRequest = { lesson: string, seed?: JsonSeed | null, set?: { [key in string]: number } };
  export type ResultsResponse = { solutions: Array<Solution>, takeaway: Array<string>, see_also: Array<RelatedLesson>,
    sliders: Array<Slider>, command: string, presentation: LessonPresentation, claims: Array<CheckedClaim>, variants:
    Array<VariantRunView>, assumptions: Array<string>, modelled: Array<string>, digest: Digest, seed: string, target:
    string };
  export type Slider = { parameter: string, label: string, unit: string, min: number, max: number, step: number, value:
    number };
  export type Solution = { accepted: AcceptedAnswers, text: string, explanation: string | null, reasons: Array<string>
    };
  export type SpanType = { kind: SpanKind, label: string, stage: string, from: number, to: number, is_round_trip:
    boolean, is_retry: boolean };
  export type SubmissionFile = { name: string, text: string };
  export type VariantRunView = { name: string, description: string, evidence: Array<EvidenceTable> };
}

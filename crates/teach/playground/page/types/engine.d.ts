// The interface of the engine. The module `#json` has its requests and responses.

import type {
  AnswerResponse,
  CaseResponse,
  CatalogueResponse,
  ClassroomRequest,
  ErrorResponse,
  LessonList,
  LessonResponse,
  PlannedFault,
  PlanResponse,
  RequestKind,
  ResultsResponse,
  RunResponse,
} from "#json";
import type { ProgressListener } from "#lesson/types.d.ts";

export type EngineRequest = RequestKind | ClassroomRequest;

/** The response to each kind of request that succeeds. */
interface Responses {
  catalogue: { kind: "catalogue" } & CatalogueResponse;
  plan: { kind: "plan" } & PlanResponse;
  run: { kind: "ran" } & RunResponse;
  lessons: { kind: "lessons" } & LessonList;
  lesson: { kind: "lesson" } & LessonResponse;
  results: { kind: "results" } & ResultsResponse;
  answer: { kind: "answered" } & AnswerResponse;
  case: { kind: "case" } & CaseResponse;
}

export type Refusal = { kind: "refused" } & ErrorResponse;

export interface Engine {
  /** Only the runs of all variants of a lesson report their progress. */
  request<Sent extends EngineRequest>(
    request: Sent,
    onProgress?: ProgressListener,
  ): Promise<Responses[Sent["request"]] | Refusal>;
  /** Rejects the pending requests with an `AbortError`. */
  stop(): void;
}

export type RunRequest = Extract<EngineRequest, { request: "run" }>;

export type CaseProgress = Omit<Extract<EngineRequest, { request: "case" }>, "request">;

/** A fault that may lack its start time, and the fields that the engine derives. */
export type FaultFields = Partial<PlannedFault> & Pick<PlannedFault, "fault">;

/** A fault of a plan, or one that the user has added since. */
export type ScheduledFault = FaultFields & Pick<PlannedFault, "at_ms">;

// The types that only the pages of a class use. The module `#json` has the views that the server sends.

/** A message that fills a phone's screen. */
export interface Notice {
  tone?: "" | "yours" | "unknown" | "bad";
  headline: string;
  detail?: string;
}

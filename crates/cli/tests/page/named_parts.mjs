// The requirement that a picture shows whatever its text names.

/**
 * Returns the parts that `text` names, but that are not drawn, are dimmed, or are not fully inside the window. Runs in
 * the page.
 * @param {string} text
 * @param {ParentNode} [picture] The element that must show them.
 */
export function findMissingReferences(text, picture = document) {
  /** @type {[RegExp, (match: string) => string][]} What a text can name, and the selector of its drawing. */
  const vocabulary = [
    [/\bn\d+\b/g, (node) => `[data-node="${node}"]`],
    [/\b(Ana|Ben|Cem|Dua|Eva|Finn|client \d+)\b/g, (client) => `[data-client="${client}"]`],
    [/\b(west|east|south|tie-breaker)\b/g, (site) => `[data-site="${site}"]`],
    [/\b(partition|red line)\b/gi, () => "[data-partition], [data-dropped]"],
    [/\bheartbeats?\b/gi, () => "[data-message=heartbeat]"],
    [/\b(timers?|timeouts?)\b/gi, () => "[data-timer]"],
    [/\bvotes?\b/gi, () => "[data-message=vote]"],
    [/\b(copy|copies)\b/gi, () => "[data-message=copy]"],
    [/\b(entry|entries|stores)\b/gi, () => "[data-entry]"],
    [/\b(a|his|her|'s) receipt\b/gi, () => "[data-ticket]"],
    [/\b(sold twice|This is split-brain|Split-brain(?=:)|conflicting acknowledgements)\b/gi, () => "[data-conflict]"],
    [/\bmajorities\b/gi, () => "[data-group]"],
  ];
  /** These must occur in a label. */
  const labels = [/\b14[A-F]\b/g, /\bk\d+\s(=|is)\s\w+/g, /\bterm \d+\b/g, /\bsold twice\b/g];

  /** @param {Element} element */
  const isShown = (element) => {
    const { left, top, right, bottom, width } = element.getBoundingClientRect();
    const isInside = width > 0 && left >= 0 && top >= 0 && right <= innerWidth && bottom <= innerHeight;
    return isInside && !element.closest("[data-dimmed]");
  };

  const problems = new Set();
  for (const [pattern, selectorOf] of vocabulary) {
    for (const [match] of text.matchAll(pattern)) {
      if (![...picture.querySelectorAll(selectorOf(match))].some(isShown)) problems.add(`${match} is not shown`);
    }
  }

  const drawnLabels = [...picture.querySelectorAll(":is([data-node], [data-client], [data-conflict]) text")];
  for (const [match] of labels.flatMap((pattern) => [...text.matchAll(pattern)])) {
    const isLabelled = drawnLabels.some((label) => label.textContent.includes(match) && isShown(label));
    if (!isLabelled) problems.add(`no label says ${match}`);
  }
  return [...problems];
}

// Paints the requests that have been served or have failed in the flow view: as a chart, and at the clients.
import { xOf } from "#slides/network_axis.mjs";
import { paintOutcome, round } from "#slides/network_shapes.mjs";
import { countUntil } from "#slides/network_traffic.mjs";
import { shape } from "#viewer/svg_tree.mjs";

/** @import { FlowFrame, Period, Traffic } from "#slides/network.d.ts" */
/** @import { Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box } from "#viewer/types/dom.d.ts" */

export const OUTCOMES = /** @type {const} */ (["served", "failed"]);
const BIN_COUNT = 40;
/** An outcome rises from the clients for this many bins of the chart. */
const RISING_BINS = 3;

/**
 * Returns the number of requests that have ended by time `t`, in equal parts of the slide.
 * @param {Traffic} traffic
 * @param {Period} slide
 * @param {number} t
 */
export function binOutcomes({ outcomes }, slide, t) {
  /** @param {number} index */
  const edge = (index) =>
    index === BIN_COUNT ? slide.until : slide.from + (index * (slide.until - slide.from)) / BIN_COUNT;
  return Array.from({ length: BIN_COUNT }, (_, index) => {
    const from = edge(index);
    const until = edge(index + 1);
    /** @param {number[]} times */
    const count = (times) => countUntil(times, Math.min(t, until)) - countUntil(times, Math.min(t, from));
    return { from, until, served: count(outcomes.served), failed: count(outcomes.failed) };
  });
}

/**
 * The bars of failures are paler and outlined, so they differ by more than their colour.
 * @param {Pen} pen
 * @param {"served" | "failed"} outcome
 */
export const barStyle = ({ theme, em }, outcome) =>
  outcome === "served"
    ? { fill: theme.good }
    : { fill: theme.bad, "fill-opacity": 0.4, stroke: theme.bad, "stroke-width": 0.06 * em };

/**
 * @param {Pen} pen
 * @param {FlowFrame} frame
 * @param {Box} chart
 * @param {number} fullBin
 */
export function paintBins(pen, { slide, traffic, t }, chart, fullBin) {
  const width = round((0.76 * chart.width) / BIN_COUNT);
  const bars = { served: "", failed: "" };
  for (const bin of binOutcomes(traffic, slide, t)) {
    const x = round(xOf(chart, slide, bin.from) + 0.15 * width);
    let y = chart.y + chart.height;
    for (const outcome of OUTCOMES.filter((name) => bin[name] > 0)) {
      const height = round(Math.max(1, (chart.height * bin[outcome]) / fullBin));
      bars[outcome] += `M${x} ${round(y)}h${width}v${-height}h${-width}z`;
      y -= height;
    }
  }
  return OUTCOMES.map((outcome) => bars[outcome] && shape("path", { d: bars[outcome], ...barStyle(pen, outcome) }));
}

/**
 * Paints ticks and crosses that rise beside the icon of the part at which requests have just ended.
 * @param {Pen} pen
 * @param {FlowFrame} frame
 */
export function paintArrivals(pen, { slide, traffic, layout, t }) {
  const { em } = pen;
  const { destination, excerpt } = traffic;
  if (destination === null || excerpt.isDimmed[destination]) return null;

  const { box, icon } = layout.cards[destination];
  if (!icon || icon.x - box.x < em || icon.width < 1.5 * em) return null;

  const binLength = (slide.until - slide.from) / BIN_COUNT;
  const recent = binOutcomes(traffic, slide, t).filter(({ from }) => from < t && t < from + RISING_BINS * binLength);
  return recent.flatMap((bin) => {
    const age = (t - bin.from) / (RISING_BINS * binLength);
    const y = icon.y + icon.height * (0.9 - 0.9 * age);
    const places = { served: icon.x - 0.55 * em, failed: icon.x + icon.width + 0.55 * em };
    return OUTCOMES.filter((outcome) => bin[outcome] > 0).map((outcome) =>
      shape(
        "g",
        { opacity: Math.min(1, 2 * (1 - age)) },
        paintOutcome(pen, outcome, { x: places[outcome], y }, 0.5 * em),
      ),
    );
  });
}

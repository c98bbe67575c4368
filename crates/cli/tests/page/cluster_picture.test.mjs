// Tests of the cluster diagram as a picture: its contents, its geometry and its markup. They need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  findLinkAt,
  layoutCluster,
  linkAnchor,
  nodePairs,
  nodesOf,
  partitionSegments,
} from "#viewer/cluster_layout.mjs";
import { describeDiagram, paintCluster } from "#viewer/cluster_painter.mjs";
import { frameAt } from "#viewer/cluster_picture.mjs";
import { placeholderRun, withSceneIndexes } from "#viewer/cluster_scene.mjs";
import { buildRun } from "#viewer/run_model.mjs";
import { assignFeaturedSale } from "#viewer/seat_sale.mjs";
import { shape, toMarkup } from "#viewer/svg_tree.mjs";
import { LIGHT_THEME } from "#viewer/theme.mjs";
import { readPageData } from "./pages.mjs";

/** @import { ClusterDiagram, DiagramSize } from "#viewer/types/cluster_diagram.d.ts" */

const HALF_SLIDE = { width: 584, height: 444, minFontSize: 22 };
const SLIDE = { ...HALF_SLIDE, width: 1200 };
const PHONE = { width: 366, height: 176 };

function loadRuns(name) {
  const page = readPageData(name);
  const runs = page.systems.map((raw, index) => withSceneIndexes(buildRun(page, raw, index)));
  assignFeaturedSale(runs);
  return runs;
}

const [raft, dual] = loadRuns("seat-14c");
const busyRuns = loadRuns("split-brain");
const otherRuns = ["captions/sale-three-sites", "captions/sale-crashes", "figure-8"].flatMap(loadRuns);
const nodesAt = (run, t) => nodesOf(frameAt(run, t, { speed: 0 }).diagram);
const describeCluster = (run, t) => describeDiagram(frameAt(run, t, { speed: 0 }).diagram);

/** Draws a run with the arrows of the last 300 ms. */
function drawCluster(run, t, { speed = 0, ...size }) {
  const { diagram } = frameAt(run, t, { speed, since: t - 300 });
  return paintCluster(diagram, layoutCluster(diagram, /** @type {DiagramSize} */ (size)), LIGHT_THEME);
}

/**
 * Returns a diagram in which every node and client has all that it can show, and all sites are partitioned.
 * @returns {ClusterDiagram}
 */
function fullDiagram(nodeCounts, names = ["west", "east", "north", "south", "centre"]) {
  const sites = nodeCounts.map((count, site) => ({
    name: names[site],
    clients: [{ id: site, name: "Anastasia-Marie", ticket: { text: "no reply", tone: "grey" } }],
    nodes: Array.from({ length: count }, (_, index) => ({
      id: 10 * site + index,
      name: `n${10 * site + index}`,
      role: "leader",
      detail: "term 12",
      badge: { text: "2 copies, 3 needed", tone: "" },
      timer: 0.5,
      log: Array(4).fill({ text: "14C Anastasia-Marie", state: "committed" }),
    })),
  }));
  const pairs = nodePairs(nodesOf({ sites }).map(({ id }) => id));
  const betweenSites = pairs.filter(([a, b]) => Math.floor(a / 10) !== Math.floor(b / 10));
  return { sites, blockedLinks: betweenSites.map(([a, b]) => [a, b]) };
}

const textsOf = (picture) => (picture.tag === "text" ? [picture] : picture.children.flatMap(textsOf));
const overlaps = (a, b) => a.x < b.x + b.width && b.x < a.x + a.width && a.y < b.y + b.height && b.y < a.y + a.height;

function assertReadable(picture, { width, height, minFontSize = 0 }, context) {
  const em = picture.attributes["font-size"];
  assert.ok(em >= minFontSize, `font size ${em} in ${context}`);
  assert.doesNotMatch(toMarkup(picture), /NaN|undefined|null|Infinity|style=|class=/, context);

  const boxes = textsOf(picture).map(({ attributes: { x, y, textLength }, children }) => ({
    text: children.join(),
    x,
    y: y - 0.8 * em,
    width: textLength,
    height: em,
  }));
  for (const [index, box] of boxes.entries()) {
    const margin = Math.min(box.x, box.y, width - box.x - box.width, height - box.y - box.height);
    assert.ok(margin >= 0, `${box.text} is outside ${context}`);
    const covered = boxes.slice(0, index).find((other) => overlaps(box, other));
    assert.equal(covered, undefined, `${box.text} covers ${covered?.text} in ${context}`);
  }
}

test("the texts of a run are large, inside the picture and clear of each other", () => {
  for (const run of [raft, dual, ...busyRuns, ...otherRuns]) {
    for (let t = 0; t < run.end; t += 500) {
      // A table of whole logs needs a slide of its own.
      const halfSlide = run.system.startsWith("raft-paper") ? { ...HALF_SLIDE, minFontSize: 20 } : HALF_SLIDE;
      for (const size of [halfSlide, SLIDE, PHONE])
        assertReadable(drawCluster(run, t, size), size, `${run.system} at ${t} ms`);
    }
  }
});

test("small clusters fit a slide, and larger ones get smaller text", () => {
  const assertFits = (sites, size) => {
    const diagram = fullDiagram(sites.split("+").map(Number));
    assertReadable(paintCluster(diagram, layoutCluster(diagram, size), LIGHT_THEME), size, sites);
  };
  for (const sites of ["1", "5", "1+3", "2+2", "2+1+1", "2+2+1"]) {
    assertFits(sites, HALF_SLIDE);
    assertFits(sites, SLIDE);
  }
  for (const sites of ["9", "4+0", "3+3+3", "1+1+1+1+1"]) assertFits(sites, PHONE);

  const placeholder = withSceneIndexes(placeholderRun("raft", [{ name: "a", nodes: 3, clients: 2 }], 1000, "Running."));
  assertReadable(drawCluster(placeholder, 0, SLIDE), SLIDE, "a placeholder");
});

test("every partition has a line, which crosses no node", () => {
  for (const sites of [[2], [7], [2, 3], [2, 2, 1]]) {
    const layout = layoutCluster(fullDiagram(sites), HALF_SLIDE);
    const nodes = [...layout.nodes.keys()];
    // Each bit of `split` gives the side of one node.
    for (let split = 1; split < 2 ** nodes.length - 1; split++) {
      const sides = [0, 1].map((side) => nodes.filter((_, index) => ((split >> index) & 1) === side));
      const segments = partitionSegments(layout, sides);
      assert.ok(segments.length, `${sites}, split ${split}`);

      for (const [a, b] of segments) {
        const line = { x: Math.min(a.x, b.x), y: a.y, width: Math.abs(a.x - b.x), height: b.y - a.y };
        assert.ok(![...layout.nodes.values()].some(({ body }) => overlaps(body, line)), `${sites}, split ${split}`);
      }
    }
  }
});

test("the west is on the left, whichever site comes first", () => {
  for (const names of ["west east", "east west"]) {
    const { sites } = layoutCluster(fullDiagram([3, 2], names.split(" ")), HALF_SLIDE);
    assert.equal(sites.find(({ site }) => site.name === "west").column.outward, -1);
  }
});

test("a link can be selected", () => {
  const diagram = fullDiagram([2, 3]);
  const layout = layoutCluster(diagram, HALF_SLIDE);
  const links = nodePairs([...layout.nodes.keys()]);

  assert.deepEqual(findLinkAt(layout, links, linkAnchor(layout, [0, 11])), [0, 11]);
  assert.equal(findLinkAt(layout, links, { x: 2, y: 2 }), null);
});

test("the badges count the timeout, the votes and the copies in the order in which they happen", () => {
  const badgesOf = (node) => {
    const texts = new Set();
    for (let t = 4000; t < 12_000; t += 1) texts.add(nodesAt(raft, t)[node - 1].badge?.text);
    return [...texts].filter(Boolean);
  };

  assert.deepEqual(badgesOf(1), ["1 copy, 3 needed", "2 copies, 3 needed"]);
  assert.deepEqual(badgesOf(5), [
    "timeout",
    "1 vote, 3 needed",
    "3 of 5 votes",
    "3 of 5 votes ✓",
    "1 copy, 3 needed",
    "3 of 5 copies",
    "3 of 5 copies ✓",
  ]);
});

test("the description has the sides, roles, logs and receipts", () => {
  assert.match(describeCluster(raft, 9000), /^A partition separates these sides: n1 and n2; n3, n4 and n5\./);
  assert.match(
    describeCluster(raft, 9000),
    /n1, leader, term 1; log: 14A Cem, 14C Ana \(uncommitted\).*Ben has a receipt/,
  );
  assert.doesNotMatch(describeCluster(raft, 8000), /Ben|deleted/);
  assert.match(describeCluster(dual, 14_000), /14C Ana \(deleted\), 14C Ben\. Ana has an invalid receipt for 14C/);
});

test("the standby is labelled under dual-primary only", () => {
  const details = (run) => nodesAt(run, 3000).map(({ detail }) => detail);
  assert.deepEqual(details(raft), Array(5).fill("term 1"));
  assert.deepEqual(details(dual), ["primary", "", "standby", "", ""]);
});

test("a still frame shows an event in full at its time, and not before", () => {
  const { node, from } = raft.tenures[1];
  const leaderAt = (t, speed) => nodesOf(frameAt(raft, t, { speed }).diagram).find(({ id }) => id === node);

  assert.equal(leaderAt(from - 0.01, 0).role, "candidate");
  assert.equal(leaderAt(from, 0).role, "leader");
  assert.equal(leaderAt(from, 0).crownOpacity, undefined);
  assert.equal(leaderAt(from, 1).crownOpacity, 0);
});

test("a frame depends only on the time, not on earlier frames", () => {
  const times = [0, 2060, 4300, 8545, 9700, 13_000];
  for (const run of [raft, dual, ...busyRuns]) {
    const draw = (t) => toMarkup(drawCluster(run, t, { ...HALF_SLIDE, speed: 0.2 }));
    const forwards = times.map(draw);
    assert.deepEqual(times.toReversed().map(draw).toReversed(), forwards);
    assert.equal(new Set(forwards).size, times.length, "frames at different times differ");
  }
});

test("messages are too few to merge into lines, and none is a receipt while no client is served", () => {
  const messagesAt = (t) => frameAt(busyRuns[0], t, { speed: 1.2 }).diagram.messages;
  for (let t = 0; t < busyRuns[0].end; t += 250) {
    assert.ok(messagesAt(t).filter(({ isDropped }) => !isDropped).length < 60, `${t}`);
  }

  const hasReceipt = (t) => messagesAt(t).some(({ kind }) => kind === "receipt");
  for (let t = 6500; t < 7500; t += 20) assert.ok(!hasReceipt(t), `${t}`);
  assert.ok(hasReceipt(5000));
});

test("markup is escaped and rounded, and omits what is absent", () => {
  const picture = shape(
    "g",
    { x: 1 / 3, id: '"1.2345', y: null },
    [false, [shape("path", { d: "M0.129 1.5001e-14" })]],
    "<a&\0",
  );
  assert.equal(toMarkup(picture), '<g x="0.33" id="&quot;1.2345"><path d="M0.13 0"/>&lt;a&amp; </g>');
});

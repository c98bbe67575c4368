// Compares the causes that the cluster diagram draws with the events of every scenario's runs. Needs no browser.
import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { countVotes, timerAt } from "#viewer/cluster_causes.mjs";
import { layoutCluster, nodesOf } from "#viewer/cluster_layout.mjs";
import { countVoters } from "#viewer/cluster_logs.mjs";
import { placeNetwork } from "#viewer/cluster_painter.mjs";
import { frameAt } from "#viewer/cluster_picture.mjs";
import { clusterAt, withSceneIndexes } from "#viewer/cluster_scene.mjs";
import { buildRun } from "#viewer/run_model.mjs";
import { assignFeaturedSale } from "#viewer/seat_sale.mjs";
import { LIGHT_THEME } from "#viewer/theme.mjs";
import { buildTour } from "#viewer/tour.mjs";
import { pagesDir, readPageData } from "./pages.mjs";

function loadRuns(name) {
  const page = readPageData(name);
  const runs = page.systems.map((raw, index) => withSceneIndexes(buildRun(page, raw, index)));
  assignFeaturedSale(runs);
  return runs.map((run) => Object.assign(run, { title: `${name}, ${run.system}` }));
}

const scenarios = fs.readdirSync(path.join(pagesDir, "captions")).filter((file) => file.endsWith(".html"));
const names = [...scenarios.map((file) => `captions/${path.basename(file, ".html")}`), "raft-nine-nodes", "figure-8"];
const runs = names.flatMap(loadRuns);
const raftRuns = runs.filter(({ isRaft }) => isRaft);
const [raft, dual] = loadRuns("seat-14c");

/** Returns the indexes of the events of one kind. */
const eventsNamed = ({ events }, name) => [...events.t.keys()].filter((i) => events.name(i) === name);
const arrowsAt = (run, t, options) =>
  frameAt(run, t, { speed: 0, since: t - 300, ...options }).diagram.messages.filter(({ progress }) => progress === 1);

test("a leader was elected with the votes of a majority, and no vote is counted that was not cast", () => {
  let elections = 0;
  for (const run of raftRuns) {
    const { events } = run;
    const ballots = eventsNamed(run, "vote");
    for (const { node, term, from } of run.tenures) {
      const isCast = (i) =>
        events.t[i] <= from && events.field(i, "term") === term && events.field(i, "candidate") === node;
      const voters = new Set(ballots.filter(isCast).map((i) => events.host[i]));
      const counted = countVotes(run, { node, term }, from);
      const context = `${run.title}: n${node} in term ${term}`;
      assert.ok(counted <= voters.size, context);

      // A leader that restarts in its own term needs no election, and changing voters have several majorities.
      const isFirstInTerm = !run.tenures.some(
        (other) => other.node === node && other.term === term && other.from < from,
      );
      if (!isFirstInTerm || run.voterSets.length > 1) continue;
      assert.ok(counted >= countVoters(run, from).quorum, context);
      elections += 1;
    }
  }
  assert.ok(elections > 50, `${elections} elections`);
});

test("a timer is full when its follower becomes a candidate, and only after its node has acted", () => {
  let candidacies = 0;
  for (const run of raftRuns) {
    for (const node of run.nodes) {
      const spans = run.scene.roles.get(node);
      for (const [index, { role, from }] of spans.entries()) {
        const previous = spans[index - 1];
        if (role !== "candidate" || previous?.role !== "follower" || previous.from === from) continue;
        if (run.scene.causes.silences.get(node).some((silence) => silence.from === from)) continue;
        assert.equal(timerAt(run, node, from), 1, `${run.title}: n${node} at ${from} ms`);
        candidacies += 1;
      }

      const requests = run.messages.filter(({ kind, from }) => kind === "vote" && from === node);
      const firstAction = Math.min(
        requests[0]?.sent ?? run.end,
        spans.find(({ role }) => role === "candidate")?.from ?? run.end,
      );
      for (let t = 0; t < firstAction; t += 50) assert.notEqual(timerAt(run, node, t), 1, `${run.title}: n${node}`);
    }
  }
  assert.ok(candidacies > 50, `${candidacies} candidacies`);
});

test("a heartbeat resets the standby's timer, which runs out when it takes over, but not when it hands back", () => {
  const takeover = dual.tenures[1];
  const lastHeartbeat = dual.messages.findLast(
    ({ kind, from, to, delivery, end }) =>
      kind === "heartbeat" && from === 1 && to === 3 && delivery === "delivered" && end < takeover.from,
  );
  assert.equal(timerAt(dual, 3, lastHeartbeat.end), 0);
  assert.equal(timerAt(dual, 3, (lastHeartbeat.end + takeover.from) / 2), 0.5);
  assert.equal(timerAt(dual, 3, takeover.from), 1);

  const [, restarted] = loadRuns("captions/sale-crashes");
  const handbacks = restarted.tenures.filter(({ node, from }) => node === 1 && from > 0);
  assert.ok(handbacks.length > 0);
  for (const { from } of handbacks) {
    assert.notEqual(nodesOf(frameAt(restarted, from, { speed: 0 }).diagram)[0].badge?.text, "timeout");
  }
});

test("every copy that arrives is stored", () => {
  const appends = eventsNamed(raft, "append").filter((i) => raft.events.field(i, "command.session") !== null);
  const storesPurchase = ({ to, end }) =>
    appends.some((i) => raft.events.host[i] === to && Math.abs(raft.events.t[i] - end) <= 2);
  const delivered = raft.messages.filter(({ delivery }) => delivery === "delivered");
  const withPurpose = (purpose) => delivered.filter((message) => raft.scene.causes.purposes.get(message) === purpose);

  assert.ok(withPurpose("copy").length >= 10);
  assert.ok(withPurpose("copy").every(storesPurchase));
  assert.ok(withPurpose("heartbeat").length > 100);
});

test("Ana's copies and the heartbeats stop at the partition line", () => {
  for (const [layer, kind] of [
    ["copies", "copy"],
    ["heartbeats", "heartbeat"],
  ]) {
    const { diagram } = frameAt(raft, 4500, { speed: 0, since: 4200, layers: [/** @type {any} */ (layer)] });
    const layout = layoutCluster(diagram, { width: 1200, height: 444 });
    const { messages } = placeNetwork({ diagram, layout, theme: LIGHT_THEME, em: layout.em });
    const dropped = messages.filter(({ message }) => message.kind === kind && message.isDropped);

    assert.deepEqual(dropped.map(({ message }) => message.to.node).sort(), [3, 4, 5]);
    for (const { curve } of dropped) {
      const gap = layout.middle - curve[3].x;
      assert.ok(gap > 0 && gap < layout.em, `${gap} pixels before the line`);
    }
  }
});

test("no arrow crosses a blocked link, or leaves a stopped node", () => {
  let arrows = 0;
  for (const run of runs) {
    for (const fault of run.faults) {
      const t = fault.from + 30;
      const { blockedLinks, states } = clusterAt(run, t);
      for (const { from, to, isDropped } of arrowsAt(run, t)) {
        assert.ok(isDropped || !blockedLinks.has(`${from.node} ${to.node}`), `${run.title} at ${t} ms`);
        assert.ok(!states.get(from.node)?.stop, `${run.title} at ${t} ms`);
        arrows += 1;
      }
    }
  }
  assert.ok(arrows > 500, `${arrows} arrows`);
});

test("a frame has only the chosen layers, and dims what is not in focus", () => {
  const t = raft.tenures[1].from;
  const kinds = (layers) => [...new Set(arrowsAt(raft, t, { layers }).map(({ kind }) => kind))];
  assert.deepEqual(kinds(["votes"]), ["vote"]);
  assert.deepEqual(kinds([]), []);

  const nodes = nodesOf(frameAt(raft, t, { speed: 0, layers: [], focus: ["n5"] }).diagram);
  assert.deepEqual(
    nodes.filter(({ isDimmed }) => !isDimmed).map(({ name }) => name),
    ["n5"],
  );
  assert.ok(nodes.every(({ log, timer, badge }) => log.length === 0 && timer === null && badge === null));
});

test("a system that votes but reports no log has an election, and not a takeover", () => {
  const page = readPageData("split-brain");
  const [raw] = page.systems;
  for (const kind of raw.events.kinds.filter(({ name }) => name === "append")) kind.name = "unreported";
  raw.events.tables.unreported = raw.events.tables.append;
  delete raw.events.tables.append;
  const run = withSceneIndexes(buildRun(page, raw, 0));
  assert.equal(run.isRaft, false);

  const stops = buildTour([run]);
  assert.ok(!stops.some(({ title }) => title === "A takeover"));
  const { t } = stops.find(({ title }) => title === "An election");
  assert.ok(nodesOf(frameAt(run, t, { speed: 0 }).diagram).some(({ badge }) => badge?.text === "3 of 5 votes ✓"));
});

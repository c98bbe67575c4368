// Tests of the steps, sentences and log grid of the Raft view. They need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { layoutLogColumns } from "#viewer/raft_log_grid.mjs";
import { hasRaftState, RaftSteps } from "#viewer/raft_steps.mjs";
import { buildMessages, buildRun } from "#viewer/run_model.mjs";
import { fromRaftLink, toRaftLink } from "#viewer/view.mjs";
import { readPageData } from "./pages.mjs";
import { assertSentencesAgreeWithTrace } from "./raft_claims.mjs";
import { stub } from "./stub.mjs";

const runsOf = (page) => page.systems.map((raw, index) => buildRun(page, raw, index));
const chaos = new RaftSteps(runsOf(readPageData("chaos"))[0]);

/** Returns the steps of three nodes, from `[node, ...events]` for each millisecond. An event is `[name, fields]`. */
function stepsOf(...instants) {
  const list = instants.flatMap(([host, ...events], t) =>
    events.map(([name, fields = {}]) => ({ t, host, name, fields })),
  );
  const events = {
    count: list.length,
    t: list.map(({ t }) => t),
    host: list.map(({ host }) => host),
    names: list.map(({ name }) => name),
    tables: {},
    name: (i) => list[i].name,
    field: (i, field) => list[i].fields[field] ?? null,
  };
  const messages = buildMessages(stub(events), instants.length);
  return new RaftSteps(
    stub({
      events,
      messages,
      nodes: [1, 2, 3],
      faults: [],
      byRequestId: new Map(),
      outcome: { violations: [] },
      name: (node) => `n${node}`,
    }),
  );
}

const role = (name, term) => ["role", { role: name, term }];
const vote = (term, candidate) => ["vote", { term, candidate, committed: 0 }];
const append = (index, term) => ["append", { "at.index": index, "at.term": term, payload: 100 * index + term }];
const commit = (index) => ["commit", { "upto.index": index }];
const messageId = (host, number) => ({ "message.host": host, "message.number": number });
// The names of these messages do not reveal their purpose.
const send = (from, number, to, fields) => [
  "send",
  { ...messageId(from, number), to, class: "other", label: "hello", fields: fields && JSON.stringify(fields) },
];
const deliver = (from, number) => ["deliver", messageId(from, number)];
const campaign = (node, term, to) => [node, vote(term, node), role("candidate", term), send(node, term, to)];

test("every event of a node's state belongs to one step, in the order of the trace", () => {
  const { events, nodes } = chaos.run;
  const names = ["role", "vote", "append", "truncate", "commit", "crash"];
  for (const node of nodes) {
    const inSteps = chaos.steps
      .filter((step) => step.node === node)
      .flatMap((step) => step.events)
      .filter((i) => names.includes(events.name(i)));
    const inTrace = Array.from({ length: events.count }, (_, i) => i).filter(
      (i) => events.host[i] === node && names.includes(events.name(i)),
    );
    assert.deepEqual(inSteps, inTrace);
  }
  assert.ok(chaos.rpcs.every(({ sentIn, receivedIn }) => !receivedIn || sentIn.index < receivedIn.index));
  assert.ok(chaos.steps.every(({ t }, index) => index === 0 || chaos.steps[index - 1].t <= t));
});

test("a request that a leader appends again is called a retry", () => {
  const { steps } = new RaftSteps(runsOf(readPageData("split-brain"))[0]);
  const texts = steps.map(({ sentence, details }) => `${sentence} ${details}`);
  const retries = texts
    .map((text) => /(n\d) appends .* retry of the command at index (\d+): ([^.]+)/.exec(text))
    .filter(Boolean);

  assert.ok(retries.length > 0);
  const [, node, index, command] = retries[0];
  assert.ok(
    texts.some((text) => text.includes(`${node} appends index ${index}, which holds a client's command: ${command}`)),
  );
});

test("the sentences about a correct system agree with the trace and have no warnings", () => {
  const seen = assertSentencesAgreeWithTrace(chaos);
  for (const claim of [
    "election",
    "victory",
    "supporters",
    "vote",
    "upToDate",
    "majority",
    "matchingLogs",
    "conflict",
  ]) {
    assert.ok(seen.has(claim), claim);
  }
  assert.deepEqual(
    chaos.steps.filter(({ isWarning }) => isWarning).map(({ sentence }) => sentence),
    [],
  );
  assert.ok(chaos.narrator.isOpenraft);
});

test("a wrong or missing sentence is detected", () => {
  const withFirst = (pattern, sentence) => {
    const index = chaos.steps.findIndex((step) => pattern.test(step.sentence));
    return { run: chaos.run, steps: chaos.steps.with(index, { ...chaos.steps[index], sentence }) };
  };
  assert.throws(
    () => assertSentencesAgreeWithTrace(withFirst(/commits index/, "n1 commits index 99.")),
    /commit is wrong/,
  );
  assert.throws(() => assertSentencesAgreeWithTrace(withFirst(/commits index/, "n1 waits.")), /is missing/);
});

test("only steps that change no log, vote, role or commit index are idle", () => {
  const { events } = chaos.run;
  const idle = chaos.steps.filter(({ isIdle, t }) => isIdle && t > 0);
  assert.ok(idle.length > 1000);
  assert.deepEqual(
    idle
      .filter((step) => step.events.some((i) => ["append", "role", "commit", "crash"].includes(events.name(i))))
      .map(({ sentence }) => sentence),
    [],
  );
});

test("a node that acts against a rule gets a warning with the facts instead of a reason", () => {
  const leads = (node, term, ...entries) => [node, role("leader", term), ...entries];
  const cases = [
    [
      [campaign(1, 1, 3), campaign(2, 1, 3), [3, deliver(1, 1), vote(1, 1)], [3, deliver(2, 1), vote(1, 2)]],
      "n3 votes for n2 in term 1, although it has already voted for n1 in this term (section 5.2).",
    ],
    [
      [[1, append(1, 1)], [3, append(1, 2)], campaign(1, 3, 3), [3, deliver(1, 3), vote(3, 1)]],
      "n3 votes for n1 in term 3, although n1's last log term (1) is older than n3's (2) (section 5.4.1).",
    ],
    [
      [campaign(1, 1, 2), leads(1, 1)],
      "n1 becomes the leader of term 1, although only 1 of 3 nodes voted for it in this term (n1) (section 5.2).",
    ],
    [
      [leads(1, 1, append(1, 1)), [1, commit(1)]],
      "n1 commits index 1, although it is on only 1 of 3 nodes (section 5.3).",
    ],
    [
      [[1, append(1, 2)], [2, append(1, 2)], leads(1, 4), [1, commit(1)]],
      "n1 commits index 1, which is on 2 of 3 nodes, although it is from term 2, not from n1's current term 4 (section 5.4.2).",
    ],
    [
      [[2, append(1, 1)], leads(1, 2, append(1, 2), append(2, 2), send(1, 1, 2)), [2, deliver(1, 1), append(2, 2)]],
      "n2 appends index 2 from n1, although n2's entry at index 1 is from term 1, but n1's is from term 2 (section 5.3).",
    ],
    [
      [
        [2, append(1, 1), commit(1)],
        [2, ["truncate", { from: 1 }]],
      ],
      "n2 deletes index 1, although n2 had committed the deleted entry at index 1 (section 5.4).",
    ],
    [
      [
        [2, ["start"]],
        [2, vote(1, 1), send(2, 1, 1)],
        [2, ["crash"]],
        [2, ["start"], vote(1, 0)],
      ],
      "n2 restarts without a vote in term 1, although it had voted for n1, which it had to save (section 5.2).",
    ],
  ];
  for (const [instants, sentence] of cases) {
    const step = stepsOf(...instants).steps.at(-1);
    assert.deepEqual(step.sentence, sentence);
    assert.equal(step.isWarning, true);
  }
});

test("a node may lose a term and vote on which it has not acted", () => {
  const { steps } = stepsOf(
    [3, ["start"]],
    [3, vote(2, 2)],
    [3, ["crash"]],
    [3, ["start"], vote(1, 0)],
    campaign(1, 2, 3),
    [3, deliver(1, 2), vote(2, 1)],
  );
  assert.equal(
    steps.some(({ isWarning }) => isWarning),
    false,
  );
  assert.equal(steps.at(-1).sentence, "n3 votes for n1 in term 2: it has not voted in this term.");
});

test("a rejection has a reason only if the state supports one", () => {
  const denies = (...earlier) =>
    stepsOf(...earlier, campaign(1, 3, 3), [3, deliver(1, 3), send(3, 9, 1, { voteGranted: false })]).steps.at(-1)
      .sentence;
  assert.equal(
    denies([1, append(1, 1)], [3, append(1, 2)]),
    "n3 rejects n1's vote request: n1's last log term (1) is older than n3's (2).",
  );
  assert.equal(denies([3, vote(3, 2)]), "n3 rejects n1's vote request: it has already voted for n2 in term 3.");
  assert.equal(denies([3, vote(4, 0)]), "n3 rejects n1's vote request: it is for term 3, and n3 is in term 4.");
  assert.equal(denies([1, append(1, 2)], [3, append(1, 1)]), "n3 rejects n1's vote request.");
});

test("an entry of an earlier term may be committed once it is known to be on every node", () => {
  const progress = (follower) => ["progress", { follower, next_index: 2, match_index: 1 }];
  const isWarning = (...followers) =>
    stepsOf(
      ...[1, 2, 3].map((node) => [node, append(1, 1)]),
      [1, role("leader", 2)],
      [1, ...followers.map(progress), commit(1)],
    ).steps.at(-1).isWarning;
  assert.equal(isWarning(2), true);
  assert.equal(isWarning(2, 3), false);
});

test("a pre-vote with an unknown outcome is not described as refused", () => {
  const request = ["send", { ...messageId(1, 1), to: 2, class: "vote" }];
  const { steps } = stepsOf([1, vote(1, 3), role("follower", 1)], [1, request], [2, deliver(1, 1)]);
  assert.equal(steps.at(-1).sentence, "n2 receives n1's pre-vote request.");
});

test("a run opens with every node running, and with the whole first election step", () => {
  const opening = chaos.find({ t: 0 });
  assert.match(opening.sentence, /^n1 starts an election for term 1, voting for itself/);
  assert.ok([...chaos.statesAt(opening.index).values()].every(({ up }) => up));
  const delayed = stepsOf([1, ["start"], role("candidate", 1)], [1, vote(1, 1), send(1, 1, 2)]);
  assert.deepEqual(
    delayed.steps.map(({ sentence }) => sentence),
    ["n1 starts an election for term 1, voting for itself."],
  );
});

test("an entry stays committed in the grid, and stands out if it conflicts with a later leader", () => {
  const firstColumn = (model, index) =>
    layoutLogColumns(model, model.steps[index], model.statesAt(index))[0].cells.map(({ classes }) =>
      classes.filter((name) => name !== "entry" && name !== "new").join(" "),
    );
  const history = [
    [3, append(1, 2)],
    [2, append(1, 3)],
    [1, role("leader", 3), append(1, 3)],
    [1, commit(1)],
    [1, ["crash"]],
  ];
  const lost = stepsOf(...history, [3, role("leader", 4)]);
  assert.deepEqual(firstColumn(lost, 2), ["uncommitted", "uncommitted", "uncommitted divergent"]);
  assert.deepEqual(firstColumn(lost, 3), ["committed", "above-commit-index", "uncommitted divergent"]);
  assert.deepEqual(firstColumn(lost, 5), ["committed-divergent", "committed-divergent", "uncommitted"]);
  // A deposed leader cannot overwrite anything.
  assert.deepEqual(firstColumn(stepsOf(...history, [3, role("leader", 2)]), 5), [
    "above-commit-index",
    "above-commit-index",
    "uncommitted divergent",
  ]);
});

test("knowing the leader is not a vote", () => {
  const model = stepsOf([2, role("follower", 1), ["vote", { term: 1, candidate: 1, committed: 1 }]]);
  assert.equal(model.steps[0].sentence, "n2 learns that n1 is the leader of term 1.");
  assert.equal(model.statesAt(0).get(2).ballot, null);
});

test("elections alone are Raft state, and the roles of dual-primary are not", () => {
  assert.ok(hasRaftState(stepsOf(campaign(1, 1, 2)).run));
  assert.deepEqual(runsOf(readPageData("split-brain")).map(hasRaftState), [true, false]);
});

test("the grid covers every index, and marks the entries that conflict with the leader's log", () => {
  let divergent = 0;
  let snapshots = 0;
  for (const step of chaos.steps.filter(({ index }) => index % 200 === 0)) {
    const states = chaos.statesAt(step.index);
    const columns = layoutLogColumns(chaos, step, states);
    assert.ok(columns.every(({ first, last }, i) => first <= last && first === (columns[i - 1]?.last ?? -1) + 1));
    const leader = [...states.values()].find(
      ({ roles }) => roles.get("all")?.role === "leader" && roles.get("all").term === step.leaderTerm,
    );
    [...states.values()].forEach(({ log, purged }, row) => {
      assert.ok(columns.at(-1).last >= log.length - 1);
      assert.ok(columns.length < 40);
      for (const {
        first,
        last,
        cells: {
          [row]: { term, classes },
        },
      } of columns) {
        snapshots += classes.includes("snapshot");
        divergent += classes.includes("divergent");
        assert.ok(!classes.includes("committed-divergent"));
        for (const index of [first, last].filter((at) => at > purged)) {
          assert.equal(term, log[index]?.term ?? null);
          if (term !== null && leader?.log[index] && index > leader.purged) {
            assert.equal(classes.includes("divergent"), leader.log[index].payload !== log[index].payload);
          }
        }
      }
    });
  }
  assert.ok(divergent > 0);
  assert.ok(snapshots > 0);
});

test("a link leads to its exact step, or else to the last step at or before its time", () => {
  const step = chaos.steps.find(({ index, t, node }) => node && t > 5000 && chaos.steps[index + 1].t === t);
  const position = fromRaftLink(
    `#${toRaftLink({ system: "nodes:python3 a&b=c.py", t: step.t, node: step.node, step: step.index })}`,
  );
  assert.equal(position.system, "nodes:python3 a&b=c.py");
  assert.deepEqual(chaos.find(position).index, step.index);
  const indexAt = (parameters) => chaos.find(fromRaftLink(`#view=raft${parameters}`)).index;
  assert.equal(
    indexAt("&t=9.5&step=3"),
    chaos.steps.findLastIndex(({ t }) => t <= 9500),
  );
  assert.equal(
    indexAt("&t=9.5&node=n3"),
    chaos.steps.findLastIndex(({ t, node }) => t <= 9500 && node === 3),
  );
  assert.equal(indexAt("&t=-1&node=n99&step=x"), 0);
  assert.equal(fromRaftLink("#t=9.5"), null);
});

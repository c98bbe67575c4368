// Checks the sentences of the Raft view against the trace, with a replay of the events that shares no code with the view.
import assert from "node:assert/strict";

const emptyNode = () => ({ term: 0, role: null, commit: 0, covered: 0, terms: [], votes: [], match: {}, next: {} });

const EFFECTS = {
  role: (node, field) => Object.assign(node, { role: field("role"), term: field("term") }),
  vote: (node, field) => {
    node.term = field("term");
    if (!field("committed") && field("candidate")) {
      node.votes = [...node.votes, `${field("term")} ${field("candidate")}`];
    }
  },
  append: (node, field) => (node.terms[field("at.index")] = field("at.term")),
  truncate: (node, field) => node.terms.splice(field("from")),
  found_log: (node, field) => node.terms.splice((field("last.index") ?? -1) + 1),
  commit: (node, field) => (node.commit = field("upto.index")),
  snapshot_installed: (node, field) => {
    node.covered = field("upto.index");
    node.terms[node.covered] = field("upto.term");
  },
  progress: (node, field) => {
    node.match = { ...node.match, [field("follower")]: field("match_index") };
    node.next = { ...node.next, [field("follower")]: field("next_index") };
  },
  crash: (node) => Object.assign(node, { role: null, commit: 0 }),
  wipe: (node) => Object.assign(node, emptyNode()),
};

const lastOf = ({ terms }) => [terms.at(-1) ?? 0, Math.max(0, terms.length - 1)];
const holders = (nodes, leader, index) =>
  nodes.filter(({ terms, covered }) => index <= covered || terms[index] === leader.terms[index]).length;
const hasVoted = (node, term, candidate) => node.votes.includes(`${term} ${candidate}`);

/**
 * The claims that a sentence can make. A check receives the acting node `before` and `after` the step, all `nodes`
 * (where n1 has index 1), the `step`, and the numbers in the text.
 * @type {Record<string, [RegExp, (facts, ...numbers: number[]) => unknown]>}
 */
const CLAIMS = {
  election: [
    /starts an election for term (\d+)/,
    ({ before, after }, term) => after.role === "candidate" && after.term === term && term > before.term,
  ],
  timeout: [/times out/, ({ step }) => step.received.length === 0],
  victory: [/becomes the leader of term (\d+)/, ({ after }, term) => after.role === "leader" && after.term === term],
  supporters: [
    /(\d+) of \d+ nodes (?:voted for it|\(n)/,
    ({ nodes, after, step }, count) => nodes.filter((node) => hasVoted(node, after.term, step.node)).length >= count,
  ],
  vote: [/votes for n(\d) in term (\d+)/, ({ after }, candidate, term) => hasVoted(after, term, candidate)],
  firstVote: [
    /in term (\d+): it has not voted in this term/,
    ({ before }, term) => !before.votes.some((vote) => vote.startsWith(`${term} `)),
  ],
  upToDate: [
    /n(\d)'s log is at least as up-to-date/,
    ({ before, step }, candidate) =>
      step.received.some(
        ({ from, lastLog }) =>
          from === candidate && (lastLog.term - lastOf(before)[0] || lastLog.index - lastOf(before)[1]) >= 0,
      ),
  ],
  earlierVote: [
    /already voted for n(\d) in term (\d+)/,
    ({ after }, candidate, term) => hasVoted(after, term, candidate),
  ],
  olderLog: [
    /last log term \((\d+)\) is older than n\d's \((\d+)\)/,
    ({ before }, theirs, own) => theirs < own && own === lastOf(before)[0],
  ],
  shorterLog: [
    /ends at index (\d+), and n\d's at (\d+)/,
    ({ before }, theirs, own) => theirs < own && own === lastOf(before)[1],
  ],
  staleTerm: [
    /it is (?:for|from) term (\d+), and n\d is in term (\d+)/,
    ({ after }, theirs, own) => theirs < own && own === after.term,
  ],
  stepDown: [
    /has term (\d+), which is newer than its own term (\d+)/,
    ({ before, after }, newer, own) =>
      after.role === "follower" && after.term === newer && before.term === own && newer > own,
  ],
  commit: [
    /commits (?:up to )?index (\d+)/,
    ({ before, after }, index) => after.commit === index && index > before.commit,
  ],
  majority: [
    /index (\d+): it is (?:known to be )?on (\d+) of (\d+) nodes and is from n\d's current term/,
    ({ nodes, after }, index, count, all) =>
      2 * count > all && holders(nodes, after, index) >= count && after.terms[index] === after.term,
  ],
  withheldCommit: [
    /does not commit index (\d+), although it is on a majority: it is from term (\d+), not from n\d's current term (\d+)/,
    ({ nodes, after }, index, old, term) =>
      after.commit < index &&
      2 * holders(nodes, after, index) > nodes.length - 1 &&
      after.terms[index] === old &&
      old < term &&
      after.term === term,
  ],
  oldTermCommit: [
    /index (\d+), which is [^,]*, although it is from term (\d+)/,
    ({ after }, index, old) => after.terms[index] === old && old < after.term,
  ],
  append: [/appends index(?:es \d+ to)? (\d+)/, ({ after }, index) => lastOf(after)[1] >= index],
  deletion: [/deletes index(?:es)? (\d+)/, ({ before }, index) => lastOf(before)[1] >= index],
  matchingLogs: [
    /from n(\d): their logs match at index (\d+) \(term (\d+)\)/,
    ({ nodes, after }, leader, index, term) => after.terms[index] === term && nodes[leader].terms[index] === term,
  ],
  conflict: [
    /: n\d's entry at index (\d+) is from term (\d+), but n(\d)'s is from term (\d+)/,
    ({ nodes, before }, index, own, leader, theirs) =>
      before.terms[index] === own && nodes[leader].terms[index] === theirs && own !== theirs,
  ],
  missingEntry: [/no entry at prevLogIndex (\d+)/, ({ before }, index) => lastOf(before)[1] < index],
  otherEntry: [
    /entry at prevLogIndex (\d+) is from term (\d+), but prevLogTerm is (\d+)/,
    ({ before }, index, own, theirs) => before.terms[index] === own && own !== theirs,
  ],
  match: [
    /learns that n(\d)'s log matches its own up to index (\d+)/,
    ({ after }, follower, index) => after.match[follower] === index,
  ],
  next: [
    /lowers n(\d)'s nextIndex from (\d+) to (\d+)/,
    ({ before, after }, follower, old, next) => before.next[follower] === old && after.next[follower] === next,
  ],
};

/**
 * The changes that a step must mention.
 * @type {[(facts) => unknown, RegExp][]}
 */
const REQUIRED_MENTIONS = [
  [({ before, after }) => after.role === "leader" && before.role !== "leader", /the leader of term/],
  [({ before, after }) => after.role === "candidate" && after.term > before.term, /starts an election|restarts/],
  [({ before, after }) => before.role === "leader" && after.role === "follower", /steps down/],
  [({ before, after }) => after.votes.length > before.votes.length, /votes? for|voting for|restarts/],
  [({ before, after }) => after.commit > before.commit, /commits|starts/],
  [({ before, after }) => after.terms.length > before.terms.length, /appends|installs|starts/],
  [({ before, after }) => after.terms.length < before.terms.length, /deletes|installs|restarts|loses/],
  [({ before, after }) => before.role !== null && after.role === null, /crashes|loses|panics/],
];

/** Asserts that every sentence agrees with the trace and omits no change. Returns the names of the claims that occurred. */
export function assertSentencesAgreeWithTrace({ run: { events, nodes: ids }, steps }) {
  const nodes = [{ ...emptyNode(), covered: -1 }, ...ids.map(emptyNode)];
  const seen = new Set();
  for (const step of steps.filter(({ node }) => node > 0)) {
    const after = nodes[step.node];
    const before = { ...after, terms: after.terms.slice() };
    for (const i of step.events) EFFECTS[events.name(i)]?.(after, (name) => events.field(i, name));
    const facts = { before, after, nodes, step };
    const text = `${step.sentence} ${step.details}`;
    const where = `at ${step.t} ms: ${text}`;
    assert.doesNotMatch(text, /undefined|null|NaN|false/, where);
    for (const [name, [pattern, holds]] of Object.entries(CLAIMS)) {
      const match = pattern.exec(text);
      if (match) {
        assert.ok(seen.add(name), `${name} is wrong ${where}`);
        assert.ok(holds(facts, ...match.slice(1).map(Number)), `${name} is wrong ${where}`);
      }
    }
    for (const [hasChanged, pattern] of REQUIRED_MENTIONS) {
      if (hasChanged(facts)) assert.match(text, pattern, `${pattern} is missing ${where}`);
    }
  }
  return seen;
}

// Describes each step of a Raft run, from the node's reported state before and after it. Does not touch the DOM.
//
// A reason is given only if the state supports it. If a node acts against a rule, the sentence states the facts after
// "although" and is marked as a warning. Sections are those of Ongaro and Ousterhout, "In Search of an Understandable
// Consensus Algorithm" (extended version, 2014).
import { decodeNodeSet } from "#viewer/decode.mjs";
import { compareNames, formatCount, formatList, formatOperation } from "#viewer/format.mjs";
import { isSameEntry } from "#viewer/node_state.mjs";
import {
  DROP_REASONS,
  interpretRpcs,
  lastLogPosition,
  raftRoleOf,
  rpcLabel,
  rpcNumber,
} from "#viewer/raft_messages.mjs";

/** @import { Fault, LogEntry, NodeState, NodeStates, Run } from "#viewer/types/model.d.ts" */
/** @import { Clause, Rpc, Step, StepContext } from "#viewer/types/raft.d.ts" */

/**
 * @param {string} text
 * @returns {Clause}
 */
const effectClause = (text) => ({ text, hasEffect: true });
/**
 * @param {string} text
 * @returns {Clause}
 */
const routineClause = (text) => ({ text, hasEffect: false });
/**
 * @param {string} text
 * @param {string} contradiction
 * @param {string} section
 * @returns {Clause}
 */
const warningClause = (text, contradiction, section) => ({
  text: `${text}, although ${contradiction} (section ${section})`,
  hasEffect: true,
  isWarning: true,
});
/**
 * @param {string} text
 * @param {string | false | null} reason
 */
const withReason = (text, reason) => effectClause(reason ? `${text}: ${reason}` : text);
/**
 * @param {number} first
 * @param {number} last
 */
const formatIndexes = (first, last) => (first === last ? `index ${first}` : `indexes ${first} to ${last}`);

/**
 * Lists messages by their description, each followed by its peers, as in `a vote from n2 and n3`.
 * @param {Rpc[]} rpcs
 * @param {(rpc: Rpc) => string} describe
 * @param {(rpc: Rpc) => string} peerOf
 */
function formatRpcList(rpcs, describe, peerOf) {
  /** @param {string} text */
  const peers = (text) => [...new Set(rpcs.filter((rpc) => describe(rpc) === text).map(peerOf))].sort(compareNames);
  return formatList([...new Set(rpcs.map(describe))].map((text) => `${text} ${formatList(peers(text))}`));
}

/**
 * Returns the node for which a node has voted in its current term, or 0 if there is none.
 * @param {NodeState} state
 */
export const currentVoteOf = ({ ballot, term }) => (ballot?.term === term ? ballot.candidate : 0);

/** Describes the steps of a run, which it must be given in order. */
export class RaftNarrator {
  /**
   * `hasCommands` tells whether the run reports which client command each log entry holds.
   * @param {Run} run
   * @param {boolean} hasCommands
   */
  constructor(run, hasCommands) {
    const { names, tables } = run.events;
    const voters = new Set(tables.members?.columns.voters);
    const joint = new Set(tables.members?.columns.joint);
    const [bits] = voters;
    const initialVoters = bits ? decodeNodeSet(Number(bits)) : run.nodes;
    const hasMembershipChange = voters.size > 1 || [...joint].some(Boolean);

    this.run = run;
    this.hasCommands = hasCommands;
    this.hasLog = names.includes("append") || names.includes("members");
    this.hasVotes = names.includes("vote");
    /** Only openraft has an entry at index 0, which holds its first configuration. */
    this.isOpenraft = names.includes("members") && Boolean(tables.append?.columns["at.index"].includes(0));
    /** The voters, or null if the membership changes, in which case no sentence refers to a majority. */
    this.voters = hasMembershipChange ? null : initialVoters;
    /**
     * The first candidate of each voter in each term, and every vote cast or received. These outlast a restart.
     * @type {Map<string, number>}
     */
    this.firstVotes = new Map();
    /** @type {Set<string>} */
    this.castVotes = new Set();
    /** @type {Set<string>} */
    this.receivedVotes = new Set();
    /**
     * The last index that each follower has acknowledged to each leader, for programs that report no matchIndex.
     * @type {Map<string, number>}
     */
    this.acknowledged = new Map();
    /**
     * The entry that was first committed at each index, and the step that committed it.
     * @type {{ index: number, entry: LogEntry, step: Step }[]}
     */
    this.committed = [];
    /**
     * The term and vote of each node when it last sent a message. Until then, it need not have saved them.
     * @type {Map<number, { term: number, vote: number }>}
     */
    this.promises = new Map();
    /**
     * The step in which each node first started.
     * @type {Map<number, Step>}
     */
    this.firstStarts = new Map();
  }

  /**
   * Returns the `sentence` on the main consequence of a step, `details` on the others, and whether the step `hasEffect`,
   * `isWarning` or `isElection`. `before` is the previous state of the step's node, and `states` holds the new states.
   * @param {Step} step
   * @param {NodeState} before
   * @param {NodeStates} states
   */
  describe(step, before, states) {
    if (step.node === 0) {
      return {
        sentence: `A fault ${step.isFaultEnd ? "ends" : "starts"}: ${formatFault(this.run, step.fault)}.`,
        details: "",
        hasEffect: true,
      };
    }

    const { events, name } = this.run;
    const after = states.get(step.node);
    /** @param {string} kind */
    const ofKind = (kind) => step.events.filter((i) => events.name(i) === kind);
    /** @type {StepContext} */
    const context = {
      narrator: this,
      step,
      before,
      after,
      states,
      name,
      self: name(step.node),
      has: (kind) => ofKind(kind).length > 0,
      receivedFor: (purpose) => step.received.filter((rpc) => rpc.purpose === purpose),
      votes: ofKind("vote")
        .filter((i) => !events.field(i, "committed"))
        .map((i) => events.field(i, "candidate"))
        .filter(Boolean),
      appended: ofKind("append").map((i) => events.field(i, "at.index")),
      isLogChanged: ["append", "truncate", "snapshot_installed"].some((kind) => ofKind(kind).length),
    };

    interpretRpcs(context);
    this.noteReplies(context);
    const clauses = STEP_DESCRIBERS.flatMap((describer) => describer(context) ?? []).sort(
      (a, b) => Number(b.isWarning ?? false) - Number(a.isWarning ?? false),
    );

    for (const candidate of context.votes) this.noteVote(step.node, after.ballot.term, candidate);
    for (let index = this.committed.length; index <= (after.committed ?? -1); index++) {
      this.committed.push({ index, entry: after.log[index], step });
    }
    if (step.sent.length) this.promises.set(step.node, { term: after.term, vote: currentVoteOf(after) });

    const [sentence = `${context.self} reports its state.`, ...details] = clauses.map(({ text }) => `${text}.`);
    return {
      sentence,
      details: [...new Set(details)].join(" "),
      hasEffect: clauses.some(({ hasEffect }) => hasEffect),
      isWarning: clauses.some(({ isWarning }) => isWarning),
      isElection: clauses.some(({ isElection }) => isElection),
    };
  }

  /**
   * @param {number} voter
   * @param {number} term
   * @param {number} candidate
   */
  noteVote(voter, term, candidate) {
    if (!this.firstVotes.has(`${voter} ${term}`)) this.firstVotes.set(`${voter} ${term}`, candidate);
    this.castVotes.add(`${voter} ${term} ${candidate}`);
  }

  /** @param {StepContext} context */
  noteReplies({ step }) {
    for (const { from, to, term, purpose, isAccepted, isPreVote, isInformative, lastLog } of step.received) {
      if (purpose === "vote reply" && isAccepted && !isPreVote) this.receivedVotes.add(`${from} ${term} ${to}`);
      if (isInformative && isAccepted !== false) this.acknowledged.set(`${from} ${term} ${to}`, lastLog.index);
    }
  }

  /**
   * Returns whether any node has committed `entry` at `index`, in `step` or earlier.
   * @param {number} index
   * @param {LogEntry} entry
   * @param {Step} step
   */
  wasCommitted(index, entry, step) {
    return this.committed[index]?.step.index <= step.index && isSameEntry(this.committed[index].entry, entry);
  }

  /**
   * Returns a candidate and the nodes whose vote for it in its current term is in `votes`.
   * @param {NodeState} state
   * @param {Set<string>} votes
   */
  supportersOf({ node, term }, votes) {
    return (this.voters ?? this.run.nodes).filter((voter) => voter === node || votes.has(`${voter} ${term} ${node}`));
  }

  /**
   * Returns the voters that hold the leader's entry at `index`, in their log or their snapshot.
   * @param {NodeState} leader
   * @param {number} index
   * @param {NodeStates} states
   */
  holdersOf(leader, index, states) {
    return (this.voters ?? this.run.nodes).filter((node) => {
      const { log, purged } = states.get(node);
      // An entry that is missing from the middle of a log was recovered from disk without having been recorded.
      return index <= purged || isSameEntry(log[index], leader.log[index]) || (index < log.length && !log[index]);
    });
  }

  /**
   * Returns the holders of an entry that the leader knows about, from its matchIndex or else from their replies.
   * @param {NodeState} leader
   * @param {number} index
   * @param {NodeStates} states
   */
  knownHoldersOf(leader, index, states) {
    /** @param {number} node */
    const matchOf = (node) =>
      leader.progress.get(node)?.match ?? this.acknowledged.get(`${node} ${leader.term} ${leader.node}`) ?? 0;
    return this.holdersOf(leader, index, states).filter((node) => node === leader.node || matchOf(node) >= index);
  }

  /** @param {number[]} nodes */
  isMajority(nodes) {
    return this.voters !== null && nodes.length * 2 > this.voters.length;
  }

  /** @param {number[]} nodes */
  formatShare(nodes) {
    return this.voters ? `${nodes.length} of ${this.voters.length} nodes` : formatList(nodes.map(this.run.name));
  }
}

/**
 * Formats a fault without its times, and with the node to which a role resolved.
 * @param {Run} run
 * @param {Fault} fault
 */
export function formatFault(run, { text, host }) {
  const description = text.replace(/,? (from|at) [\d.]+ s\b.*$/, "");
  return host ? `${description} (${run.name(host)})` : description;
}

/** @param {StepContext} context */
function describeProcess({ narrator, step, self, has, before, after }) {
  if (has("wipe")) {
    narrator.promises.delete(step.node);
    return effectClause(`${self} ${has("crash") ? "crashes and " : ""}loses everything on its disk`);
  }
  if (has("crash")) {
    return effectClause(`${self} ${has("panic") ? "panics" : has("power_off") ? "loses power" : "crashes"}`);
  }
  if (has("pause")) return effectClause(`${self} is paused`);
  if (has("resume")) return effectClause(`${self} resumes`);
  if (!has("start") && !has("found_log")) return null;

  if (!narrator.firstStarts.has(step.node)) {
    narrator.firstStarts.set(step.node, step);
    const isLast = narrator.firstStarts.size === narrator.run.nodes.length;
    return {
      text:
        isLast && step.t === 0
          ? `The cluster starts with ${formatCount(narrator.run.nodes.length, "node")}`
          : `${self} starts`,
      hasEffect: isLast,
    };
  }

  const text = `${self} restarts`;
  const last = lastLogPosition(after).index;
  const { term = 0, vote = 0 } = narrator.promises.get(step.node) ?? {};
  if (after.term !== null && after.term < term) {
    return warningClause(
      `${text} in term ${after.term}`,
      `it had sent a message in term ${term}, which it had to save first`,
      "5.1",
    );
  }
  if (vote && after.term === term && !currentVoteOf(after)) {
    return warningClause(
      `${text} without a vote in term ${term}`,
      `it had voted for ${narrator.run.name(vote)}, which it had to save`,
      "5.2",
    );
  }

  // A vote that was neither saved nor sent does not count.
  if (!(vote && term === before.term) && (after.term < before.term || !currentVoteOf(after))) {
    narrator.firstVotes.delete(`${step.node} ${before.term}`);
  }

  const log = has("found_log") && narrator.hasLog ? [last ? `a log up to index ${last}` : "an empty log"] : [];
  const recovered = [...(has("role") || has("vote") ? [`term ${after.term}`] : []), ...log];
  const lost =
    last < lastLogPosition(before).index
      ? `; it has lost ${formatIndexes(last + 1, lastLogPosition(before).index)}`
      : "";
  return effectClause(`${text}${recovered.length ? ` with ${formatList(recovered)}` : ""}${lost}`);
}

/** @param {StepContext} context */
function describeVictory({ narrator, self, name, has, before, after }) {
  if (raftRoleOf(after) !== "leader" || (raftRoleOf(before) === "leader" && before.term === after.term)) return null;
  if (has("start")) return effectClause(`${self} resumes as the leader of term ${after.term}, without an election`);

  const text = `${self} becomes the leader of term ${after.term}`;
  if (!narrator.hasVotes || !narrator.voters) return effectClause(text);

  const received = narrator.supportersOf(after, narrator.receivedVotes);
  const cast = narrator.supportersOf(after, narrator.castVotes);
  if (narrator.isMajority(received)) {
    return withReason(
      text,
      `it has the votes of ${narrator.formatShare(received)} (${formatList(received.map(name))})`,
    );
  }

  // The replies of a program may not reveal whether they grant a vote.
  const votes = `${narrator.formatShare(cast)} voted for it in this term (${formatList(cast.map(name))})`;
  return narrator.isMajority(cast) ? withReason(text, votes) : warningClause(text, `only ${votes}`, "5.2");
}

/** @param {StepContext} context */
function describeCandidacy({ step, self, has, before, after, votes, receivedFor }) {
  const hasVoted = votes.includes(step.node) && !(currentVoteOf(before) === step.node && before.term === after.term);
  const isNewCandidate =
    raftRoleOf(after) === "candidate" && (raftRoleOf(before) !== "candidate" || before.term !== after.term);
  if (has("start") && after.term === before.term) return null;
  if (!isNewCandidate) {
    return hasVoted && raftRoleOf(after) === "candidate"
      ? effectClause(`${self} votes for itself in term ${after.term}`)
      : null;
  }

  const isSpontaneous = !step.received.length && !has("start") && before.term !== null;
  const subject = step.isForced ? `${self} times out early and` : isSpontaneous ? `${self} times out and` : self;
  const isNewTerm = hasVoted || after.term > (before.term ?? 0);
  const action = isNewTerm
    ? `starts an election for term ${after.term}${hasVoted ? ", voting for itself" : ""}`
    : `becomes a candidate without leaving term ${after.term}`;

  const isRetry = raftRoleOf(before) === "candidate" && isNewTerm && isSpontaneous && before.term > 0;
  const hasWonPreVote =
    isNewTerm && receivedFor("vote reply").some(({ isPreVote, isAccepted }) => isPreVote && isAccepted);
  const reason = isRetry ? `it has not won term ${before.term}` : hasWonPreVote ? "it has won the pre-vote" : null;
  const cause = step.isForced
    ? `The scenario makes ${self}'s election timer expire ahead of time`
    : step.t === 0 && `${self} does not wait for a timeout before the first election`;
  return [
    { ...withReason(`${subject} ${action}`, reason), isElection: true },
    ...(cause ? [routineClause(cause)] : []),
  ];
}

/** @param {StepContext} context */
function describeVoteRequests(context) {
  const { step, self, name, after, votes, receivedFor } = context;
  const requests = receivedFor("vote request");
  const unrequested = votes.filter(
    (candidate) => candidate !== step.node && !requests.some(({ from }) => from === candidate) && !context.has("start"),
  );
  return [
    ...requests.map((request) => {
      const isGranted = request.reply?.isAccepted ?? votes.includes(request.from);
      return isGranted ? describeGrant(context, request) : describeDenial(context, request);
    }),
    ...unrequested.map((candidate) =>
      effectClause(`${self} records a vote for ${name(candidate)} in term ${after.term}`),
    ),
  ];
}

/**
 * Applies the election restriction (section 5.4.1). Returns why the candidate's log is less up-to-date than the
 * voter's, "" if it is not, or null if the logs cannot be compared.
 * @param {StepContext} context
 * @param {Rpc} request
 */
function compareCandidateLog({ narrator, self, name, before, isLogChanged }, request) {
  const own = lastLogPosition(before);
  const term = rpcNumber(request, "last_log_term") ?? request.lastLog.term;
  const index = rpcNumber(request, "last_log_index") ?? request.lastLog.index;
  // openraft orders the entries of two leaders of one term by leader.
  const isOrderedByLeader = narrator.isOpenraft && term === own.term && request.lastLog.leader !== own.leader;
  if (!narrator.hasLog || isLogChanged || isOrderedByLeader) return null;

  if (term < own.term) return `${name(request.from)}'s last log term (${term}) is older than ${self}'s (${own.term})`;
  return term === own.term && index < own.index
    ? `${name(request.from)}'s log has the same last term but ends at index ${index}, and ${self}'s at ${own.index}`
    : "";
}

/**
 * @param {StepContext} context
 * @param {Rpc} request
 */
function describeGrant(context, request) {
  const { narrator, step, self, name, before, after } = context;
  const candidate = name(request.from);
  const term = request.term ?? after.term;
  if (request.isPreVote) {
    return effectClause(`${self} tells ${candidate} that it would vote for it in term ${term} (a pre-vote)`);
  }

  const text = `${self} votes for ${candidate} in term ${term}`;
  const outdated = compareCandidateLog(context, request);
  const earlier = narrator.firstVotes.get(`${step.node} ${term}`);
  narrator.noteVote(step.node, term, request.from);

  if (earlier === request.from) return effectClause(`${self} repeats its vote for ${candidate} in term ${term}`);
  if (term < before.term) return warningClause(text, `it is already in term ${before.term}`, "5.1");
  if (outdated) return warningClause(text, outdated, "5.4.1");
  if (earlier && narrator.isOpenraft) {
    return effectClause(
      `${text} after voting for ${name(earlier)}: unlike the paper, openraft allows a second vote in a term`,
    );
  }
  if (earlier) return warningClause(text, `it has already voted for ${name(earlier)} in this term`, "5.2");
  return withReason(
    text,
    `it has not voted in this term${outdated === "" ? `, and ${candidate}'s log is at least as up-to-date as its own` : ""}`,
  );
}

/**
 * @param {StepContext} context
 * @param {Rpc} request
 */
function describeDenial(context, request) {
  const { narrator, self, name, after } = context;
  const candidate = name(request.from);
  const vote = currentVoteOf(after);
  const isDenied = request.reply?.isAccepted === false;
  const object = `${candidate}'s ${request.isPreVote ? "pre-vote" : "vote"} request`;
  // A pre-vote changes no state, so only the reply can show whether it was granted.
  if (!isDenied && (!narrator.hasVotes || request.isPreVote || vote === request.from)) {
    return effectClause(`${self} receives ${object}`);
  }

  const text = isDenied ? `${self} rejects ${object}` : `${self} does not vote for ${candidate}`;
  if (request.term !== null && request.term < after.term) {
    return withReason(text, `it is for term ${request.term}, and ${self} is in term ${after.term}`);
  }
  // In openraft, a vote excludes only the candidates with a lower ID.
  if (request.term === after.term && vote && (narrator.isOpenraft ? request.from < vote : request.from !== vote)) {
    return withReason(
      text,
      `it has already voted for ${vote === after.node ? "itself" : name(vote)} in term ${after.term}`,
    );
  }
  return withReason(text, compareCandidateLog(context, request));
}

/** @param {StepContext} context */
function describeLeaderCommit({ narrator, step, self, has, before, after, states }) {
  const index = after.committed;
  if (index === null || index <= (before.committed ?? 0) || raftRoleOf(after) !== "leader" || has("start")) return null;

  const text = `${self} commits ${index > (before.committed ?? 0) + 1 ? "up to " : ""}index ${index}`;
  const entry = after.log[index];
  const holders = narrator.holdersOf(after, index, states);
  if (!entry) return effectClause(text);
  if (narrator.voters && !narrator.isMajority(holders)) {
    return warningClause(text, `it is on only ${narrator.formatShare(holders)}`, "5.3");
  }

  const known = narrator.knownHoldersOf(after, index, states);
  const share = narrator.isMajority(known)
    ? `known to be on ${narrator.formatShare(known)}`
    : `on ${narrator.formatShare(holders)}`;
  if (entry.term === after.term) return withReason(text, `it is ${share} and is from ${self}'s current term`);

  // An older entry is safe if it is already committed, is on every node, or precedes a current entry that is on a majority.
  const current = after.log.findIndex((other) => other?.term === after.term);
  const isCovered = current > index && narrator.isMajority(narrator.knownHoldersOf(after, current, states));
  if (narrator.wasCommitted(index, entry, step) || known.length === narrator.voters?.length || isCovered) {
    return effectClause(text);
  }
  return warningClause(
    `${text}, which is ${share}`,
    `it is from term ${entry.term}, not from ${self}'s current term ${after.term}`,
    "5.4.2",
  );
}

/**
 * Describes an entry that the leader knows to be on a majority, but may not commit because it is from an earlier term.
 * @param {StepContext} context
 */
function describeWithheldCommit({ narrator, step, self, before, after, states }) {
  const hasLearned =
    step.received.some(({ isInformative }) => isInformative) ||
    [...after.progress].some(([node, { match }]) => match > (before.progress.get(node)?.match ?? 0));
  if (raftRoleOf(after) !== "leader" || !hasLearned || after.committed !== before.committed) return null;

  for (let index = after.log.length - 1; index > Math.max(after.committed ?? 0, after.purged); index--) {
    const holders = narrator.knownHoldersOf(after, index, states);
    if (!after.log[index] || !narrator.isMajority(holders)) continue;
    if (after.log[index].term === after.term) return null;
    return effectClause(
      `${self} does not commit index ${index}, although it is on a majority: it is from term ${after.log[index].term}, not from ${self}'s current term ${after.term} (section 5.4.2)`,
    );
  }
  return null;
}

/** @param {StepContext} context */
function describeStepDown({ step, self, name, has, before, after, receivedFor }) {
  const role = raftRoleOf(before);
  if (has("start") || raftRoleOf(after) !== "follower" || role === "follower" || role === null) return null;

  const text = role === "leader" ? `${self} steps down as leader` : `${self} gives up its election`;
  const source = step.received.find(({ term }) => term === after.term);
  if (source && after.term > before.term) {
    return withReason(
      text,
      `${name(source.from)}'s message has term ${after.term}, which is newer than its own term ${before.term}`,
    );
  }
  const leader = receivedFor("append request").find(({ term }) => term === after.term);
  return leader
    ? withReason(text, `${name(leader.from)} is the leader of term ${after.term}`)
    : effectClause(`${text} and is a follower in term ${after.term}`);
}

/** @param {StepContext} context */
function describeLogChange(context) {
  const { narrator, self, has, before, after, appended } = context;
  if (has("snapshot_installed")) {
    return effectClause(`${self} installs a snapshot that replaces its log up to index ${after.purged}`);
  }
  if (!context.isLogChanged || has("start") || has("found_log")) return null;

  let firstDeleted = Math.min(before.log.length, after.log.length);
  for (const index of appended) {
    if (before.log[index] && !isSameEntry(before.log[index], after.log[index])) {
      firstDeleted = Math.min(firstDeleted, index);
    }
  }
  const actions = [
    ...(firstDeleted < before.log.length ? [`deletes ${formatIndexes(firstDeleted, before.log.length - 1)}`] : []),
    ...(appended.length ? [`appends ${formatIndexes(appended[0], appended.at(-1))}`] : []),
  ];
  if (!actions.length) return null;

  const text = `${self} ${actions.join(" and ")}`;
  const lost = narrator.committed
    .slice(firstDeleted, before.log.length)
    .find(({ index, entry }) => isSameEntry(entry, before.log[index]) && !isSameEntry(entry, after.log[index]));
  if (lost) {
    return warningClause(
      text,
      `${narrator.run.name(lost.step.node)} had committed the deleted entry at index ${lost.index}`,
      "5.4",
    );
  }
  if (raftRoleOf(after) !== "leader") return describeReplication(context, text, firstDeleted);

  const operation = narrator.run.byRequestId.get(after.log.at(-1)?.requestId);
  if (appended.length === 1 && operation) {
    const firstIndex = after.log.findIndex((entry) => entry?.requestId === operation.requestId);
    const content = firstIndex < appended[0] ? `retry of the command at index ${firstIndex}` : "command";
    return effectClause(`${text}, which holds a client's ${content}: ${formatOperation(operation)}`);
  }
  if (appended.length === 1 && narrator.hasCommands) {
    const isNewLeader = raftRoleOf(before) !== "leader";
    return effectClause(
      `${text}, ${isNewLeader ? "a no-op: a new leader begins its term with an entry that holds no command (section 8)" : "which holds no client command"}`,
    );
  }
  return effectClause(context.step.hasClientRequest ? `${text} after a client's request` : text);
}

/**
 * Relates a follower's log change to the log of the leader that caused it (section 5.3).
 * @param {StepContext} context
 * @param {string} action
 * @param {number} firstDeleted
 */
function describeReplication({ self, name, before, after, states, appended, receivedFor }, action, firstDeleted) {
  // A request of a deposed leader can arrive together with those of the current one.
  const requests = receivedFor("append request");
  const request = requests.findLast(({ term }) => term >= before.term) ?? requests.at(-1);
  if (!request) return effectClause(action);

  const leader = states.get(request.from);
  const sender = name(request.from);
  const text = `${action} ${appended.length ? "from" : "after a message from"} ${sender}`;
  if (request.term < before.term) {
    return warningClause(text, `${sender}'s term ${request.term} is older than its own term ${before.term}`, "5.1");
  }

  // The sender's log is that of the message only as long as the sender leads the same term.
  if (raftRoleOf(leader) !== "leader" || leader.term !== request.term) return effectClause(text);
  /**
   * @param {LogEntry[]} log
   * @param {number} index
   */
  const conflictAt = (log, index) =>
    log[index] && leader.log[index] && log[index].term !== leader.log[index].term
      ? `${self}'s entry at index ${index} is from term ${log[index].term}, but ${sender}'s is from term ${leader.log[index].term}`
      : null;
  const previous = appended[0] - 1;
  if (previous > Math.max(after.purged, leader.purged) && conflictAt(after.log, previous)) {
    return warningClause(text, conflictAt(after.log, previous), "5.3");
  }
  if (firstDeleted < before.log.length) return withReason(text, conflictAt(before.log, firstDeleted));
  return withReason(
    text,
    previous > 0 && isSameEntry(after.log[previous], leader.log[previous])
      ? `their logs match at index ${previous} (term ${after.log[previous].term})`
      : null,
  );
}

/** @param {StepContext} context */
function describeRejections(context) {
  return context
    .receivedFor("append request")
    .map((request) => describeRejection(context, request))
    .filter((clause) => clause !== null);
}

/**
 * @param {StepContext} context
 * @param {Rpc} request
 */
function describeRejection({ self, name, before, after, isLogChanged }, request) {
  const isStale = request.term < before.term;
  const isRejected = request.reply?.isAccepted === false;
  const isIgnored = isStale && !isLogChanged && request.reply?.isAccepted !== true;
  if (!isRejected && !isIgnored) return null;

  const text = `${self} ${isRejected ? "rejects" : "appends nothing from"} ${name(request.from)}'s ${request.name}`;
  if (isStale) return withReason(text, `it is from term ${request.term}, and ${self} is in term ${after.term}`);

  const index = rpcNumber(request, "prev_log_index");
  const term = rpcNumber(request, "prev_log_term");
  const last = lastLogPosition(before).index;
  if (index > last) {
    return withReason(
      text,
      `it has no entry at prevLogIndex ${index}, because its log ${last ? `ends at index ${last}` : "is empty"}`,
    );
  }
  const own = before.log[index]?.term ?? term;
  return withReason(
    text,
    term !== null && own !== term
      ? `its entry at prevLogIndex ${index} is from term ${own}, but prevLogTerm is ${term}`
      : null,
  );
}

/** @param {StepContext} context */
function describeVoteReplies({ narrator, self, name, before, after, receivedFor }) {
  const replies = receivedFor("vote reply");
  if (!replies.length || (raftRoleOf(after) === "leader" && raftRoleOf(before) !== "leader")) return null;

  /** @param {Rpc} rpc */
  const noun = ({ isAccepted, isPreVote }) =>
    isAccepted === null ? "reply" : !isAccepted ? "rejection" : isPreVote ? "pre-vote" : "vote";
  const text = `${self} receives ${formatRpcList(
    replies,
    (reply) => `a ${noun(reply)} from`,
    ({ from }) => name(from),
  )}`;
  if (raftRoleOf(before) === "leader") return effectClause(`${text}, but is already the leader`);

  const isCounting =
    raftRoleOf(after) === "candidate" &&
    narrator.voters &&
    replies.every(({ isAccepted, isPreVote }) => isAccepted !== null && !isPreVote);
  if (!isCounting) return effectClause(text);
  const count = narrator.supportersOf(after, narrator.receivedVotes).length;
  return withReason(
    text,
    `it has ${count} of ${narrator.voters.length} votes in term ${after.term}, and a majority is ${Math.floor(narrator.voters.length / 2) + 1}`,
  );
}

/** @param {StepContext} context */
function describeProgress({ narrator, step, self, name, before, after, states }) {
  if (raftRoleOf(before) !== "leader") return null;
  if (!after.progress.size) {
    const acknowledgements = step.received.filter(
      ({ isInformative, isAccepted }) => isInformative && isAccepted !== false,
    );
    return acknowledgements.map(({ from, lastLog }) =>
      effectClause(
        `${self} receives ${name(from)}'s reply, sent when ${name(from)}'s log ended at index ${lastLog.index}`,
      ),
    );
  }

  const clauses = [];
  for (const [node, { next, match }] of after.progress) {
    if (node === step.node) continue;

    const old = before.progress.get(node);
    if (match > (old?.match ?? 0)) {
      const known = narrator.knownHoldersOf(after, match, states);
      const isPending = narrator.voters && match > (after.committed ?? 0) && !narrator.isMajority(known);
      const note = isPending ? `, which is now known to be on ${narrator.formatShare(known)}, not a majority` : "";
      clauses.push(effectClause(`${self} learns that ${name(node)}'s log matches its own up to index ${match}${note}`));
    } else if (old && next < old.next) {
      const isRejected = step.received.some(({ from, isAccepted }) => from === node && isAccepted === false);
      const clause = withReason(
        `${self} lowers ${name(node)}'s nextIndex from ${old.next} to ${next}`,
        isRejected && `${name(node)} rejected its entries`,
      );
      clauses.push({ ...clause, hasEffect: isRejected || step.received.length > 0 });
    }
  }
  return clauses;
}

/** @param {StepContext} context */
function describeFollowerState({ self, name, has, before, after, votes, receivedFor }) {
  if (has("start") || raftRoleOf(after) === "leader") return null;
  const request = receivedFor("append request").at(-1);
  const clauses = [];
  if (after.committed > (before.committed ?? 0)) {
    const leaderCommit = rpcNumber(request, "leader_commit");
    clauses.push(
      withReason(
        `${self} commits up to index ${after.committed}`,
        leaderCommit >= after.committed && `${name(request.from)}'s leaderCommit is ${leaderCommit}`,
      ),
    );
  }
  if (after.leader && after.leader !== after.node && (after.leader !== before.leader || after.term !== before.term)) {
    clauses.push(effectClause(`${self} learns that ${name(after.leader)} is the leader of term ${after.term}`));
  } else if (
    after.term > (before.term ?? 0) &&
    raftRoleOf(before) === "follower" &&
    raftRoleOf(after) === "follower" &&
    !votes.length
  ) {
    clauses.push(effectClause(`${self} moves to term ${after.term}`));
  }
  return clauses;
}

/** @param {StepContext} context */
function describeCompaction({ self, has, before, after }) {
  return after.purged > before.purged && !has("snapshot_installed")
    ? effectClause(`${self} discards its log up to index ${after.purged}, which a snapshot covers`)
    : null;
}

/**
 * Lists the messages of a step that no other clause has described.
 * @param {StepContext} context
 */
function describeTraffic({ step, self, name, has, after }) {
  /**
   * @param {Rpc[]} rpcs
   * @param {"from" | "to"} end
   */
  const list = (rpcs, end) =>
    formatRpcList(
      rpcs,
      (rpc) => `\u201c${rpcLabel(rpc)}\u201d ${end}`,
      (rpc) => name(rpc[end]),
    );
  const received = step.received.filter(({ purpose }) => !purpose?.startsWith("vote"));
  const sent = step.sent.filter(({ purpose }) => !purpose?.endsWith("reply"));
  const listed = sent.length || step.received.length ? sent : step.sent;

  const actions = [];
  if (received.length) actions.push(`receives ${list(received, "from")}`);
  if (has("election_timer") && after.timer && step.received.length) actions.push("restarts its election timer");
  if (listed.length) actions.push(`sends ${list(listed, "to")}`);

  const dropped = step.sent.filter(({ message }) => message.delivery === "dropped" && message.end <= step.until);
  const drops = [...new Set(dropped.map(({ message }) => message.reason))].map((reason) => {
    const peers = [
      ...new Set(dropped.filter(({ message }) => message.reason === reason).map(({ to }) => name(to))),
    ].sort(compareNames);
    return routineClause(
      `The ${peers.length > 1 ? "messages" : "message"} to ${formatList(peers)} ${peers.length > 1 ? "are" : "is"} dropped: ${DROP_REASONS[reason]}`,
    );
  });
  const hasEffect = sent.some(({ purpose }) => purpose === "vote request");
  return [...(actions.length ? [{ text: `${self} ${formatList(actions)}`, hasEffect }] : []), ...drops];
}

/**
 * Each function returns no clause, one or several. The first clause of a step becomes its sentence.
 * @type {((context: StepContext) => Clause | Clause[] | null)[]}
 */
const STEP_DESCRIBERS = [
  describeVictory,
  describeCandidacy,
  describeProcess,
  describeLeaderCommit,
  describeWithheldCommit,
  describeVoteRequests,
  describeStepDown,
  describeLogChange,
  describeRejections,
  describeVoteReplies,
  describeProgress,
  describeFollowerState,
  describeCompaction,
  describeTraffic,
];

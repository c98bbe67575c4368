//! The rules that compare the output for one system with its run. Times are in milliseconds.

use crate::leaders::{Ack, Leader, LeaderPair, Leadership, is_confirmed_write, responder};
use crate::output::{Output, Row, named_nodes, times_ms};
use crate::registers::Register;
use crate::scenarios::{DEADLINE_MS, Draft, Purpose, TIMEOUT_MS, site_name};
use schism_checks::history::Operation;
use schism_run::CompletedRun;
use schism_run::systems::client_protocol::ClientReply;
use schism_trace::EventKind;
use schism_trace::kv::{Key, Response};
use schism_trace::time::ScenarioTime;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The error of a time that is printed in tenths of a second.
const ROUNDING_MS: u64 = 60;

type RuleResult = Result<(), String>;

/// Returns the disagreement with the formatted message, unless the condition holds.
macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err(format!($($message)+));
        }
    };
}

pub(crate) struct Audit<'a> {
    draft: &'a Draft,
    run: &'a CompletedRun,
    output: &'a Output,
    leadership: Leadership<'a>,
    registers: BTreeMap<Key, Register>,
    /// The keys whose history is not linearizable.
    wrong_keys: BTreeSet<Key>,
}

/// The number of scripted operations with each result.
#[derive(Default)]
struct Requests {
    in_time: u64,
    late: u64,
    unserved: u64,
}

impl<'a> Audit<'a> {
    pub(crate) fn new(draft: &'a Draft, run: &'a CompletedRun, output: &'a Output) -> Audit<'a> {
        let operations = &run.history.operations;
        let keys: BTreeSet<Key> = operations.iter().map(|operation| operation.op.key()).collect();
        let register = |key| Register::new(operations.iter().filter(|operation| operation.op.key() == key));
        let registers: BTreeMap<Key, Register> = keys.iter().map(|key| (*key, register(*key))).collect();
        Audit {
            draft,
            run,
            output,
            leadership: Leadership::new(draft, run),
            wrong_keys: keys
                .into_iter()
                .filter(|key| !registers[key].is_linearizable())
                .collect(),
            registers,
        }
    }

    pub(crate) fn find_disagreements(&self) -> Vec<String> {
        let mut results = vec![
            self.check_verdict(),
            self.check_second_leaders(),
            self.check_split_brain(),
        ];
        for row in &self.output.rows {
            let result = self.check_row(row);
            results.push(result.map_err(|error| format!("`{}` is `{}`, but {error}", row.label, row.cell)));
        }
        for sentence in &self.output.sentences {
            let result = self.check_sentence(sentence);
            results.push(result.map_err(|error| format!("{error}: `{sentence}`")));
        }
        results.into_iter().filter_map(Result::err).collect()
    }

    fn verdict(&self) -> &str {
        self.output.cell("verdict")
    }

    fn is_linearizable(&self) -> bool {
        self.wrong_keys.is_empty()
    }

    fn check_verdict(&self) -> RuleResult {
        let verdict = self.verdict();
        let is_unsafe = verdict.starts_with("split-brain") || verdict.starts_with("safety violation");
        require!(!verdict.contains("expected"), "the scenario has no expectation");
        require!(is_unsafe || self.is_linearizable(), "the history is not linearizable");
        require!(!is_unsafe || self.run.outcome.system != "raft", "Raft must be safe");

        let is_explained = self
            .output
            .sentences
            .iter()
            .any(|text| text.starts_with("Inconclusive: "));
        require!(
            is_explained == (verdict == "inconclusive"),
            "no reason fits the verdict"
        );
        Ok(())
    }

    /// A run cannot pass with a second leader that writing clients could have tested, but did not.
    fn check_second_leaders(&self) -> RuleResult {
        if !self.verdict().starts_with("pass") {
            return Ok(());
        }

        for LeaderPair { leaders, period } in self.leadership.pairs() {
            let is_reachable =
                |leader: &Leader| self.leadership.time_within_reach(leader, &period) > 5 * TIMEOUT_MS / 2;
            require!(
                self.run.outcome.system != "dual-primary" || !leaders.into_iter().all(is_reachable),
                "it passes although clients could reach both of {leaders:?}"
            );
            for leader in leaders {
                let is_untested = self.leadership.replies_to_writes(leader, &period).is_empty()
                    && self.leadership.acks(leader, &period).is_empty();
                require!(
                    !is_untested || !is_reachable(leader) || self.is_witness(leader.node),
                    "it passes although {leader:?} was sent no write in {period:?}"
                );
            }
        }
        Ok(())
    }

    /// Returns whether two writes of the leaders of `pair` make it a split-brain. The later one falls in the shared period.
    /// So does the earlier one, unless both are on a key whose history is not linearizable.
    fn has_split_brain(&self, pair: &LeaderPair) -> bool {
        let [left, right] = pair.leaders.map(|leader| self.leadership.acks(leader, &leader.period));
        let is_shared = |ack: &Ack| (pair.period.start..=pair.period.end).contains(&ack.time);

        // Later writes are more likely to be unknown to the other leader.
        left.iter().rev().any(|a| {
            right.iter().rev().any(|b| {
                let key = a.write.op.key();
                let (earlier, later) = if a.time <= b.time { (a, b) } else { (b, a) };
                let is_conflict = key == b.write.op.key() && self.wrong_keys.contains(&key);
                is_shared(later) && (is_shared(earlier) || is_conflict) && self.leadership.are_unaware(a, b)
            })
        })
    }

    fn check_split_brain(&self) -> RuleResult {
        let has_split_brain = self.leadership.pairs().iter().any(|pair| self.has_split_brain(pair));
        require!(
            has_split_brain == self.verdict().starts_with("split-brain"),
            "the verdict is `{}`, but that there is a split-brain is {has_split_brain}",
            self.verdict()
        );
        Ok(())
    }

    fn check_row(&self, row: &Row) -> RuleResult {
        let Row { label, cell, .. } = row;
        let expected = match label.as_str() {
            "linearizable" if cell == "not checked" => return self.check_unchecked(),
            "linearizable" => if self.is_linearizable() { "yes" } else { "no" }.to_owned(),
            "two leaders serving writes" => return self.check_two_writers(cell),
            "acknowledged writes lost" => return self.check_lost_writes(cell.parse().unwrap()),
            "requests served late" => self.count_requests(None, 0..u64::MAX).late.to_string(),
            "requests never served" => self.count_requests(None, 0..u64::MAX).unserved.to_string(),
            "messages sent" => self.count_events(|kind| matches!(kind, EventKind::Send { .. })),
            "dropped" => self.count_events(|kind| matches!(kind, EventKind::Drop { .. })),
            _ if label.ends_with(" nodes)") => return self.check_availability(row),
            _ if label.starts_with("requests served by n") => return self.check_served(named_nodes(label)[0], cell),
            _ if label.starts_with("during ") => return self.check_stall(row),
            "after it ended" => return self.check_ended_faults(),
            // `check_verdict` has the first, and the others are details of `--verbose`.
            _ => return Ok(()),
        };
        require!(*cell == expected, "it should be `{expected}`");
        Ok(())
    }

    fn check_unchecked(&self) -> RuleResult {
        require!(!self.verdict().starts_with("pass"), "the run passes");
        require!(self.is_linearizable(), "the history is not linearizable");
        Ok(())
    }

    /// A leader serves writes from the end of its first one to the start of its last one.
    fn check_two_writers(&self, cell: &str) -> RuleResult {
        require!(
            (cell != "no") == self.verdict().starts_with("split-brain"),
            "the verdict is `{}`",
            self.verdict()
        );

        let mut instants = BTreeSet::new();
        for LeaderPair { leaders, period } in self.leadership.pairs() {
            let [left, right] = leaders.map(|leader| {
                let acks = self.leadership.acks(leader, &period);
                let first_end = acks.iter().map(|ack| ack.write.end.as_millis()).min();
                let last_start = acks.iter().map(|ack| ack.write.start.as_millis()).max();
                first_end.unwrap_or(u64::MAX)..last_start.unwrap_or(0)
            });
            instants.extend(left.start.max(right.start)..left.end.min(right.end));
        }

        let shown = times_ms(cell).first().copied().unwrap_or(0);
        let actual = instants.len() as u64;
        require!(shown.abs_diff(actual) <= ROUNDING_MS, "they did so for {actual} ms");
        Ok(())
    }

    /// Without a split-brain, a lagging replica may explain some of the missing writes.
    fn check_lost_writes(&self, shown: usize) -> RuleResult {
        let missing: usize = self.registers.values().map(Register::count_lost_writes).sum();
        let least = if self.verdict().starts_with("split-brain") {
            missing
        } else {
            0
        };
        require!((least..=missing).contains(&shown), "{missing} writes are missing");
        Ok(())
    }

    fn count_events(&self, is_counted: impl Fn(&EventKind) -> bool) -> String {
        let events = self.run.trace.events.iter();
        events.filter(|event| is_counted(&event.kind)).count().to_string()
    }

    fn scripted_operations(&self) -> impl Iterator<Item = &Operation> {
        let operations = self.run.history.operations.iter();
        operations.filter(|operation| operation.id as usize <= self.run.spec.script.len())
    }

    /// Counts the requests that the clients of `site`, or all clients, had planned for `period`.
    fn count_requests(&self, site: Option<usize>, period: Range<u64>) -> Requests {
        let served = self
            .scripted_operations()
            .filter(|operation| responder(operation).is_some());
        let ends: BTreeMap<u32, ScenarioTime> = served.map(|operation| (operation.id, operation.end)).collect();

        let mut requests = Requests::default();
        for planned in &self.run.spec.script {
            let is_at_site = site.is_none_or(|site| site == self.draft.site_of_client(planned.client));
            if !is_at_site || !period.contains(&(planned.at_us / 1000)) {
                continue;
            }

            let deadline_us = (planned.at_us + DEADLINE_MS * 1000).min(period.end.saturating_mul(1000));
            match ends.get(&planned.id) {
                Some(end) if *end <= ScenarioTime::from_micros(deadline_us) => requests.in_time += 1,
                Some(_) => requests.late += 1,
                None => requests.unserved += 1,
            }
        }
        requests
    }

    fn check_availability(&self, Row { heading, label, cell }: &Row) -> RuleResult {
        let fault_periods = || self.draft.faults.iter().map(|fault| fault.period_ms());
        let first_start = fault_periods().map(|period| period.start).min().unwrap();
        let last_end = fault_periods().map(|period| period.end).max().unwrap();
        let end = last_end.min(self.draft.duration_ms);

        let period = if heading.ends_with("in the whole run") {
            0..u64::MAX
        } else {
            let is_settled = heading.contains("after the first 3 election timeouts");
            let start = if is_settled {
                first_start + 3 * TIMEOUT_MS
            } else {
                first_start
            };
            require!(
                times_ms(heading) == [start, end],
                "`{heading}` should be {start} to {end} ms"
            );
            start..end
        };

        let site = (0..self.draft.sites.len()).find(|site| label.starts_with(&site_name(*site)));
        let requests = self.count_requests(site, period);
        let offered = requests.in_time + requests.late + requests.unserved;
        let expected = match (requests.in_time * 100).checked_div(offered) {
            Some(percent) => format!("{percent} % ({} of {offered})", requests.in_time),
            None => "no requests".to_owned(),
        };
        require!(*cell == expected, "it should be `{expected}`");
        Ok(())
    }

    fn is_witness(&self, node: u16) -> bool {
        self.draft.sites[self.draft.site_of_node(node)].purpose == Purpose::Witness
    }

    fn check_served(&self, node: u16, cell: &str) -> RuleResult {
        let operations = self.scripted_operations();
        let served = operations
            .filter(|operation| responder(operation) == Some(node))
            .count();
        require!(cell == served.to_string(), "it served {served}");
        require!(served == 0 || !self.is_witness(node), "it is a witness");
        Ok(())
    }

    /// A stall lies within its fault, and is no longer than the longest time between two responses to writes.
    fn check_stall(&self, row: &Row) -> RuleResult {
        let start = times_ms(&row.label)[0];
        let faults = self.draft.faults.iter().filter(|fault| fault.at_ms == start);
        let fault_end = faults.map(|fault| fault.period_ms().end).max().unwrap();
        let end = fault_end.min(self.run.trace.events.last().unwrap().time.as_millis());

        let writes = self
            .run
            .history
            .operations
            .iter()
            .filter(|operation| operation.op.is_write());
        let responses = writes.filter(|write| responder(write).is_some());
        let mut times: Vec<u64> = responses.map(|write| write.end.as_millis().clamp(start, end)).collect();
        times.extend([start, end]);
        times.sort();

        let longest_gap = times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
        require!(
            times_ms(&row.cell)[0] <= longest_gap + 1,
            "no gap exceeds {longest_gap} ms"
        );
        Ok(())
    }

    fn check_ended_faults(&self) -> RuleResult {
        let rows = self.output.rows.iter().filter(|row| row.label == "after it ended");
        let ended = self.draft.faults.iter().filter(|fault| fault.for_ms.is_some()).count();
        require!(rows.count() <= ended, "only {ended} faults end");
        Ok(())
    }

    fn check_sentence(&self, sentence: &str) -> RuleResult {
        require!(!sentence.contains("expected to"), "the scenario has no expectation");
        if sentence.contains("split_brain: n") {
            self.check_split_brain_certificate(sentence)
        } else if sentence.contains("lost_write: client") {
            self.check_lost_write_certificate(sentence)
        } else {
            self.check_stale_leader(sentence)?;
            self.check_unreached_leaders(sentence)
        }
    }

    /// The sentence has two nodes, the times of their acknowledgements, and the period in which both led.
    fn check_split_brain_certificate(&self, sentence: &str) -> RuleResult {
        let nodes = named_nodes(sentence);
        let [first_ack, second_ack, from, until] = times_ms(sentence)[..] else {
            return Err("the times are missing".into());
        };

        let is_described = |pair: &LeaderPair| {
            let find_ack = |node: u16, time: u64| {
                let leader = pair.leaders.into_iter().find(|leader| leader.node == node)?;
                let mut acks = self.leadership.acks(leader, &(time..time)).into_iter();
                acks.find(|ack| sentence.contains(&format!("client {}'s {} at", ack.write.client, ack.write.op)))
            };
            let acks = find_ack(nodes[0], first_ack).zip(find_ack(nodes[1], second_ack));
            pair.period == (from..until) && acks.is_some_and(|(a, b)| self.leadership.are_unaware(&a, &b))
        };
        require!(
            self.leadership.pairs().iter().any(is_described),
            "no two leaders did this"
        );
        require!((from..=until).contains(&second_ack), "only one led at the second write");
        Ok(())
    }

    /// The sentence has a write, the time of its response, and that of the operation that missed it.
    fn check_lost_write_certificate(&self, sentence: &str) -> RuleResult {
        let times = times_ms(sentence);
        let operations = &self.run.history.operations;
        let write = operations.iter().find(|write| {
            let description = format!("client {}'s {}, acknowledged", write.client, write.op);
            is_confirmed_write(write) && write.end.as_millis() == times[0] && sentence.contains(&description)
        });
        let write = write.ok_or("no such write was acknowledged")?;

        let is_proof = |read: &&Operation| {
            let is_named = sentence.contains(&format!("lost: client {} ", read.client));
            is_named && read.op.key() == write.op.key() && read.end.as_millis() == times[1]
        };
        let proof = operations.iter().find(is_proof).ok_or("there is no such read")?;
        require!(proof.start > write.end, "the read may precede the write");

        let mut steps = self.registers[&write.op.key()].steps.iter();
        let is_overwritten =
            steps.any(|step| step.is_confirmed_write && write.end < step.end && step.end < proof.start);
        require!(
            !is_overwritten || !sentence.contains("nothing overwrote it"),
            "it was overwritten"
        );
        Ok(())
    }

    /// Returns the leaders that share a period with another, each with that period. If `sentence` gives a period, only it
    /// counts.
    fn second_leaders(&self, sentence: &str) -> Vec<(&Leader, Range<u64>)> {
        let is_named = |period: &Range<u64>| match times_ms(sentence)[..] {
            [from, until, ..] => from.abs_diff(period.start).max(until.abs_diff(period.end)) <= ROUNDING_MS,
            _ => true,
        };
        let pairs = self
            .leadership
            .pairs()
            .into_iter()
            .filter(|pair| is_named(&pair.period));
        pairs
            .flat_map(|pair| pair.leaders.map(|leader| (leader, pair.period.clone())))
            .collect()
    }

    /// A stale leader was sent a write, and acknowledged none of those that it was sent as a second leader.
    fn check_stale_leader(&self, sentence: &str) -> RuleResult {
        let Some((before, _)) = sentence.split_once("That is a stale leader") else {
            return Ok(());
        };

        let named = named_nodes(before).pop();
        let is_stale = |(leader, period): (&Leader, Range<u64>)| {
            let replies = self.leadership.replies_to_writes(leader, &period);
            let is_unanswered = replies
                .iter()
                .any(|(_, reply)| !matches!(reply, ClientReply::Ok { .. }));
            named.is_none_or(|node| node == leader.node) && is_unanswered && !has_written(&replies, &period)
        };
        require!(
            self.second_leaders(sentence).into_iter().any(is_stale),
            "no leader was stale"
        );
        Ok(())
    }

    /// A leader that no client reached was sent no write, apart from a cas that did not match.
    fn check_unreached_leaders(&self, sentence: &str) -> RuleResult {
        for claim in sentence.split("o client reached ").skip(1) {
            let (subject, _) = claim.split_once(" with a write").ok_or("the claim is not understood")?;
            for node in named_nodes(subject) {
                let is_unreached = |(leader, period): (&Leader, Range<u64>)| {
                    let replies = self.leadership.replies_to_writes(leader, &period);
                    let are_answered = replies.iter().all(|(_, reply)| matches!(reply, ClientReply::Ok { .. }));
                    leader.node == node && are_answered && !has_written(&replies, &period)
                };
                require!(
                    self.second_leaders(sentence).into_iter().any(is_unreached),
                    "one reached n{node}"
                );
            }
        }
        Ok(())
    }
}

/// Returns whether one of `replies` confirms a write that was sent in `period`.
fn has_written(replies: &[(u64, ClientReply)], period: &Range<u64>) -> bool {
    replies.iter().any(|(sent, reply)| {
        let is_confirmed = matches!(
            reply,
            ClientReply::Ok {
                outcome: Response::Done | Response::Swapped,
                ..
            }
        );
        is_confirmed && period.contains(sent)
    })
}

//! Tests of the rules for reacting to a message.

use super::*;

/// Returns the explanation of the violation with a heartbeat interval of 100 ms, or an empty string.
fn explain_trace(trace: &Trace) -> String {
    let options = ReportOptions {
        min_timeout: Some(Duration::from_millis(100)),
        ..REQUIRED
    };
    check_reported(trace, None, options).map_or(String::new(), |violation| violation.certificate.to_string())
}

impl Run {
    /// Sends and delivers a message of `kind`. Unless it is a response, it is sent at a timer.
    fn message_of_kind(self, from: u16, to: u16, kind: MessageKind) -> Run {
        let mut run = self.message(from, to);
        if let [.., (_, EventKind::Send { class, cause, .. }), _] = &mut run.steps[..] {
            *class = kind;
            cause.take_if(|_| kind != MessageKind::VoteReply);
        }
        run
    }

    fn heartbeat(self, to: u16) -> Run {
        self.message_of_kind(N1, to, MessageKind::Heartbeat)
    }

    /// Returns the explanation of the violation, or an empty string. All events occur at one instant, except for the
    /// last, which follows after `delay_ms`.
    fn explain_with_delay(self, delay_ms: u64) -> String {
        let mut trace = trace(&self.steps);
        for event in &mut trace.events {
            event.time = ScenarioTime::ZERO;
        }
        trace.events.last_mut().unwrap().time = ScenarioTime::from_millis(delay_ms);
        explain_trace(&trace)
    }

    /// Returns the explanation once `node` has moved on to another message.
    fn explain_reaction_of(self, node: u16) -> String {
        self.message(N5, node).explain_with_delay(1)
    }
}

#[test]
fn campaign_waits_after_a_vote_or_a_heartbeat() {
    for (run, reason) in [
        (Run::new(), "granted a vote"),
        (Run::new().heartbeat(N2), "heard from its leader"),
    ] {
        let campaign = run.then(N2, vote(TERM_2, N2));
        assert!(campaign.clone().explain_with_delay(99).contains(reason));
        assert_eq!(campaign.clone().explain_with_delay(100), "");

        // A campaign at a delivery may complete a pre-vote.
        assert_eq!(campaign.explain_with_delay(0), "");
    }
}

#[test]
fn heartbeat_makes_a_node_a_follower_in_its_term() {
    assert!(
        Run::new()
            .heartbeat(N4)
            .explain_reaction_of(N4)
            .contains("stayed in term 0")
    );

    let rival = Run::new().campaign(N4, TERM_1, &[]).heartbeat(N4);
    assert!(rival.clone().explain_reaction_of(N4).contains("still a candidate"));
    assert_eq!(rival.clone().then(N4, EventKind::Panic).explain_reaction_of(N4), "");
    assert_eq!(rival.role(N4, Role::Follower, TERM_1).explain_reaction_of(N4), "");
}

#[test]
fn candidate_may_ignore_unknown_messages_of_its_leader_only_for_a_while() {
    // A message is sent every 100 ms. Those with the numbers in `lost` are not delivered.
    let explain = |count: usize, lost: &[usize]| {
        let mut run = Run::new().campaign(N4, TERM_1, &[]);
        for number in 0..count {
            run = run.message(N1, N4);
            if lost.contains(&number) {
                run.steps.pop();
            }
        }

        let mut trace = trace(&run.steps);
        let mut now = ScenarioTime::ZERO;
        for event in &mut trace.events {
            if matches!(event.kind, EventKind::Send { .. }) {
                now += Duration::from_millis(100);
            }
            event.time = now;
        }
        explain_trace(&trace)
    };

    assert_eq!(explain(9, &[]), "");
    assert!(explain(10, &[]).contains("had received everything"));
    assert_eq!(explain(20, &[6, 13]), "");
}

#[test]
fn stale_heartbeat_does_not_end_a_campaign() {
    let run = Run::new().campaign(N4, TERM_2, &[]).heartbeat(N4);

    assert_eq!(run.clone().explain_reaction_of(N4), "");
    assert!(
        run.role(N4, Role::Follower, TERM_2)
            .explain_reaction_of(N4)
            .contains("became a follower")
    );
}

#[test]
fn only_the_current_leader_may_prevent_a_timeout() {
    let prevented = EventKind::TimeoutPrevented {
        leader: n(N1),
        leader_term: TERM_1,
        timeout: Duration::from_millis(400),
        repeated_for: Duration::from_secs(12),
    };

    Run::new().message(N1, N2).then(N2, prevented).passes();
    Run::new()
        .campaign(N4, TERM_2, &[])
        .message(N1, N4)
        .then(N4, prevented)
        .breaks("not for a leader of an earlier term");
}

#[test]
fn inferred_election_timer_is_no_evidence() {
    let timer = |ms| EventKind::ElectionTimer {
        after: Some(Duration::from_millis(ms)),
    };
    let run = Run::new().campaign(N4, TERM_2, &[]).then(N4, timer(400)).heartbeat(N4);

    assert_eq!(run.then(N4, timer(410)).explain_reaction_of(N4), "");
}

#[test]
fn candidate_steps_down_at_a_response_from_a_higher_term() {
    let refused = Run::new()
        .then(N2, vote(TERM_3, NOBODY))
        .campaign(N4, TERM_2, &[])
        .message_of_kind(N4, N2, MessageKind::Vote)
        .message_of_kind(N2, N4, MessageKind::VoteReply);
    assert!(refused.clone().explain_reaction_of(N4).contains("stayed in term 2"));

    let adopted = refused.then(N4, vote(TERM_3, NOBODY));
    adopted
        .clone()
        .role(N4, Role::Candidate, TERM_3)
        .breaks("becomes a follower");
    assert_eq!(adopted.role(N4, Role::Follower, TERM_3).explain_reaction_of(N4), "");
}

//! Mutates correct executions of each model, and compares the verdict of its workload with that of a brute-force reference.
//!
//! The reference shares no code with the models. It tries every order, or for eventual consistency every subset, of a few
//! operations.

mod repeated_updates;

use super::{JsonWorkload, ModelWorkload, NamedWorkload, WORKLOADS};
use crate::models::KeyValue;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::{Config, RngSeed, TestRunner, contextualize_config};
use schism_checks::history::{Access, Acknowledger, History, Operation, OperationStatus};
use schism_checks::workload::{HistoryInput, HistoryReport, LastCalls, Workload};
use schism_checks::{OperationNames, SearchBudget};
use schism_trace::kv::{Key, Op, Response};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, Trace};
use serde_json::{Value as Json, json};
use std::cell::Cell;
use std::collections::BTreeMap;

const CASES: u32 = 4000;
/// The least number of cases that must be invalid. A register has the fewest, about 5%, because a later put hides most mutations.
const MIN_INVALID: u32 = 100;
const MAX_STEPS: usize = 7;
/// The time between the effects of two steps, in milliseconds. No lease expires within a history.
const STEP_MS: u64 = 10;
const KEY: Key = Key(0);
/// An operation with this ID or a higher one is a second application, which may have any result.
const FIRST_COPY_ID: u32 = 1000;

/// The reference implementation of every model.
#[derive(Clone, Default)]
struct Object {
    /// The amounts, elements, records or items, or the value of the register.
    items: Vec<u64>,
    last_token: u64,
    holder: Option<u64>,
}

impl Object {
    /// Applies `operation` to an object of `model`, and returns its result. A lock that is free is granted with `token`.
    fn apply(&mut self, model: &str, operation: &Operation, token: u64) -> Json {
        let Some(call) = &operation.call else {
            let (response, written) = operation.op.evaluate(self.items.first().copied());
            if let Some(value) = written {
                self.items = value.into_iter().collect();
            }
            return json!(response);
        };

        let argument = call.argument_json().and_then(|argument| argument.as_u64());
        match (model, call.kind.as_str()) {
            ("counter" | "set", "add") | ("log", "append") | ("queue", "enqueue") => {
                self.items.extend(argument);
                Json::Null
            }
            ("counter", "read") => json!(self.items.iter().sum::<u64>()),
            ("log", "read") => json!(self.items),
            ("set", "read") => {
                self.items.sort_unstable();
                json!(self.items)
            }
            ("queue", "dequeue") => json!((!self.items.is_empty()).then(|| self.items.remove(0))),
            ("lock", "acquire") if self.holder.is_some() => json!(false),
            ("lock", "acquire") => {
                let is_fresh = token > self.last_token;
                self.last_token = self.last_token.max(token);
                self.holder = Some(token);
                if is_fresh { json!(token) } else { json!("stale token") }
            }
            ("lock", "release") => json!(self.holder.take_if(|holder| Some(*holder) == argument).is_some()),
            other => panic!("add {other:?} to the reference"),
        }
    }
}

/// Returns the result of `operation` in the form of [`Object::apply`], if it was acknowledged.
fn result_of(operation: &Operation) -> Option<Json> {
    let outcome = operation.outcome()?;
    Some(match operation.reply() {
        Some(reply) => serde_json::from_str(reply.text.as_deref().unwrap_or("null")).unwrap(),
        None => json!(outcome),
    })
}

/// One operation of a correct execution.
#[derive(Debug, Clone, Copy)]
struct Step {
    is_write: bool,
    client: u32,
    /// The time from the invocation to the effect, and from the effect to the response, in milliseconds.
    margins_ms: (u64, u64),
    is_acknowledged: bool,
}

/// What happens to the effect of one step.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Mutation {
    None,
    Drop,
    /// It occurs again after a later step.
    Repeat,
    /// It occurs only after a later step.
    Reorder,
}

#[derive(Debug, Clone)]
struct Execution {
    steps: Vec<Step>,
    mutation: Mutation,
    mutated_step: Index,
    /// The number of steps by which a repeated or reordered effect is late.
    delay: usize,
    /// Which of two replicas have the mutation, in an eventually consistent system.
    mutated_replicas: [bool; 2],
}

fn executions() -> impl Strategy<Value = Execution> {
    let margin = || 0..2 * STEP_MS;
    let step = (
        prop::bool::weighted(0.6),
        0..3u32,
        (margin(), margin()),
        prop::bool::weighted(0.85),
    );
    let step = step.prop_map(|(is_write, client, margins_ms, is_acknowledged)| Step {
        is_write,
        client,
        margins_ms,
        is_acknowledged,
    });
    let mutation = prop::sample::select(&[Mutation::None, Mutation::Drop, Mutation::Repeat, Mutation::Reorder][..]);

    let steps = prop::collection::vec(step, 2..=MAX_STEPS);
    (steps, mutation, any::<Index>(), 0..3usize, any::<[bool; 2]>()).prop_map(
        |(steps, mutation, mutated_step, delay, mutated_replicas)| Execution {
            steps,
            mutation,
            mutated_step,
            delay,
            mutated_replicas,
        },
    )
}

/// A model, and its workload with one consistency.
struct Subject {
    model: &'static str,
    /// `None` for the key-value store.
    json: Option<Box<dyn JsonWorkload>>,
    key_value: ModelWorkload<KeyValue>,
}

impl Subject {
    fn new(model: &'static str, json: Option<Box<dyn JsonWorkload>>) -> Subject {
        Subject {
            model,
            json,
            key_value: ModelWorkload::linearizable(KeyValue),
        }
    }

    fn workload(&self) -> &dyn Workload {
        match &self.json {
            Some(workload) => &**workload,
            None => &self.key_value,
        }
    }

    /// Returns the operation for the step with this ID, without its response.
    fn invoke(&self, id: u32, step: Step, last_calls: &LastCalls) -> Operation {
        let value = id.into();
        let op = if step.is_write {
            Op::Put { key: KEY, value }
        } else {
            Op::Get { key: KEY }
        };
        let effect_ms = (u64::from(id) + 2) * STEP_MS;
        let start = ScenarioTime::from_millis(effect_ms - step.margins_ms.0);
        let end = ScenarioTime::from_millis(effect_ms + step.margins_ms.1);

        let mut operation = Operation::new(id, op, start..end, OperationStatus::Info);
        operation.client = step.client;
        operation.call = last_calls.next_call(self.workload(), 0, &operation);
        operation
    }

    fn acknowledge(&self, operation: &mut Operation, result: Json) {
        let (outcome, reply) = match self.json.as_ref().zip(operation.call.as_ref()) {
            Some((workload, call)) => (
                Response::Done,
                Some(workload.decode(call, &result.to_string()).unwrap()),
            ),
            None => (serde_json::from_value(result).unwrap(), None),
        };
        let by = Some(Acknowledger {
            node: HostId(1),
            term: 0,
        });
        operation.complete(operation.end, OperationStatus::Ok { outcome, by }, reply);
    }

    /// Executes the steps with `mutation`. Returns their operations, and the final state.
    fn execute(&self, execution: &Execution, mutation: Mutation) -> (Vec<Operation>, Object) {
        let apply = |object: &mut Object, operation: &Operation| {
            let token = object.last_token + 1;
            object.apply(self.model, operation, token)
        };
        let mutated = execution.mutated_step.index(execution.steps.len());

        let mut object = Object::default();
        let mut last_calls = LastCalls::default();
        let mut operations = Vec::new();
        for (index, step) in execution.steps.iter().enumerate() {
            let mut operation = self.invoke(index as u32, *step, &last_calls);
            let lacks_effect = index == mutated && matches!(mutation, Mutation::Drop | Mutation::Reorder);
            let result = if lacks_effect {
                apply(&mut object.clone(), &operation)
            } else {
                apply(&mut object, &operation)
            };

            if step.is_acknowledged {
                self.acknowledge(&mut operation, result);
            }
            last_calls.record(self.workload(), &operation);
            operations.push(operation);

            if index == mutated + execution.delay && matches!(mutation, Mutation::Repeat | Mutation::Reorder) {
                apply(&mut object, &operations[mutated]);
            }
        }
        (operations, object)
    }

    /// Returns a read of `object` that follows all steps. `number` counts such reads.
    fn read_after_steps(&self, object: &mut Object, number: u32) -> Operation {
        let step = Step {
            is_write: false,
            client: 9,
            margins_ms: (0, 0),
            is_acknowledged: true,
        };
        let mut read = self.invoke(2 * MAX_STEPS as u32 + number, step, &LastCalls::default());
        let result = object.apply(self.model, &read, object.last_token + 1);
        self.acknowledge(&mut read, result);
        read
    }

    /// Returns the verdict of the workload.
    fn is_valid(&self, operations: &[Operation], final_reads: &[Operation]) -> bool {
        let report = self.check(operations, final_reads);
        report.is_valid.expect("a short history should be decided")
    }

    fn check(&self, operations: &[Operation], final_reads: &[Operation]) -> HistoryReport {
        let mut history = History {
            operations: [operations, final_reads].concat(),
        };
        history.sort();

        let input = HistoryInput {
            history: &history,
            final_reads: &final_reads
                .iter()
                .map(|read| (read.id, HostId(1)))
                .collect::<BTreeMap<_, _>>(),
            trace: &Trace::default(),
            names: OperationNames::PutGet,
            budget: SearchBudget::default(),
            needs_verification: true,
        };
        self.workload().check(&input).unwrap()
    }

    /// Returns whether some order of the `remaining` operations, starting from `object`, explains their results.
    fn has_linearization(&self, object: &Object, remaining: &[&Operation]) -> bool {
        let acknowledged = remaining.iter().filter(|operation| operation.outcome().is_some());
        let Some(first_end) = acknowledged.map(|operation| operation.end).min() else {
            return true;
        };

        (0..remaining.len()).any(|next| {
            let operation = remaining[next];
            // No client sees the result of a second application.
            let is_copy = operation.id >= FIRST_COPY_ID;
            let observed = if is_copy { None } else { result_of(operation) };
            // No client presents the token of a grant that was lost.
            let token = observed.as_ref().and_then(Json::as_u64).unwrap_or(0);

            let mut after = object.clone();
            let result = after.apply(self.model, operation, token);
            let others = [&remaining[..next], &remaining[next + 1..]].concat();
            operation.start <= first_end
                && observed.is_none_or(|observed| observed == result)
                && self.has_linearization(&after, &others)
        })
    }

    /// Returns whether the same choice of updates explains all `final_reads`, and some choice explains each other read.
    fn is_eventually_consistent(&self, operations: &[Operation], final_reads: &[Operation]) -> bool {
        let (updates, reads): (Vec<_>, Vec<_>) = operations.iter().partition(|operation| operation.is_update());
        let choices = || subsets(&updates);
        let explains = |chosen: &[&Operation], read: &Operation| {
            let mut object = Object::default();
            for update in chosen {
                object.apply(self.model, update, 0);
            }
            let result = object.apply(self.model, read, 0);
            chosen.iter().all(|update| update.start <= read.end) && result_of(read).is_none_or(|seen| seen == result)
        };

        // A set also shows which of the indeterminate adds a read has seen.
        let is_seen = |update: &Operation| {
            let element = update.call.as_ref().unwrap().argument_json().unwrap();
            let has_element = |seen: Json| seen.as_array().is_some_and(|seen| seen.contains(&element));
            reads.iter().filter_map(|read| result_of(read)).any(has_element)
        };
        let mut required = updates.clone();
        required.retain(|update| update.outcome().is_some() || is_seen(update));

        let are_reads_possible = reads.iter().all(|read| choices().any(|chosen| explains(&chosen, read)));
        are_reads_possible
            && choices().any(|chosen| {
                required.iter().all(|update| chosen.contains(update))
                    && final_reads.iter().all(|read| explains(&chosen, read))
            })
    }
}

fn subsets<'a>(operations: &[&'a Operation]) -> impl Iterator<Item = Vec<&'a Operation>> {
    (0..1u32 << operations.len()).map(move |bits| {
        let chosen = (0..).zip(operations).filter(|(index, _)| bits >> index & 1 == 1);
        chosen.map(|(_, operation)| *operation).collect()
    })
}

fn linearizable_subjects() -> impl Iterator<Item = Subject> {
    let named = WORKLOADS
        .iter()
        .map(|named| Subject::new(named.name, Some((named.linearizable)())));
    named.chain([Subject::new("kv", None)])
}

fn for_each_execution(model: &str, test: impl Fn(&Execution) -> Result<(), TestCaseError>) {
    let config = Config {
        cases: CASES,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(0),
        ..Config::default()
    };
    let result = TestRunner::new(contextualize_config(config)).run(&executions(), |execution| test(&execution));
    result.unwrap_or_else(|error| panic!("{model}: {error}"));
}

/// Checks that `verdicts`, which returns that of the workload and that of the reference, agree on generated executions.
fn assert_agreement(model: &str, verdicts: impl Fn(&Execution) -> (bool, bool)) {
    let invalid = Cell::new(0);
    for_each_execution(model, |execution| {
        let (is_valid, expected) = verdicts(execution);
        prop_assert_eq!(is_valid, expected);
        prop_assert!(
            is_valid || execution.mutation != Mutation::None,
            "a correct execution fails"
        );
        invalid.update(|count| count + u32::from(!is_valid));
        Ok(())
    });

    println!("{model}: {} of {CASES} histories are invalid", invalid.get());
    assert!(invalid.get() >= MIN_INVALID, "{model}: too few mutations had an effect");
}

#[test]
fn linearizability_agrees_with_brute_force_on_mutated_histories() {
    for subject in linearizable_subjects() {
        assert_agreement(subject.model, |execution| {
            let (mut operations, mut object) = subject.execute(execution, execution.mutation);
            operations.push(subject.read_after_steps(&mut object, 0));

            let all: Vec<&Operation> = operations.iter().collect();
            let expected = subject.has_linearization(&Object::default(), &all);
            (subject.is_valid(&operations, &[]), expected)
        });
    }
}

#[test]
fn eventual_consistency_agrees_with_brute_force_on_mutated_histories() {
    for named in WORKLOADS {
        let Some(create) = named.eventual else { continue };
        let subject = Subject::new(named.name, Some(create()));

        assert_agreement(subject.model, |execution| {
            // The clients use the first replica, and the final reads use both.
            let [(operations, first), (_, second)] = execution.mutated_replicas.map(|is_mutated| {
                let mutation = if is_mutated { execution.mutation } else { Mutation::None };
                subject.execute(execution, mutation)
            });
            let final_reads =
                [(0, first), (1, second)].map(|(number, mut object)| subject.read_after_steps(&mut object, number));

            let expected = subject.is_eventually_consistent(&operations, &final_reads);
            (subject.is_valid(&operations, &final_reads), expected)
        });
    }
}

#[test]
fn explanation_shows_operations_in_their_json_form() {
    let lock = NamedWorkload::find("lock").unwrap();
    let subject = Subject::new(lock.name, Some((lock.linearizable)()));
    let operations = [0, 1].map(|client| {
        let step = Step {
            is_write: true,
            client,
            margins_ms: (1, 1),
            is_acknowledged: true,
        };
        let mut acquire = subject.invoke(client, step, &LastCalls::default());
        subject.acknowledge(&mut acquire, json!(client + 1));
        acquire
    });

    assert_eq!(
        subject.check(&operations, &[]).violations[0].certificate.to_string(),
        "client 1's acquire 1000 returned 2 at 0.031 s, although client 0's acquire 1000 returned 1 at 0.021 s"
    );
}

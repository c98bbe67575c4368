//! The `echo` workload: every response must contain the value that was sent.

use super::{describe_client, results, service_violation, to_report};
use schism_checks::CheckName;
use schism_checks::history::{Access, Call, Reply};
use schism_checks::linearizability::verify::CertificateError;
use schism_checks::workload::{HistoryInput, HistoryReport, ScriptedOperation, Workload};
use schism_models::workloads::JsonWorkload;
use serde_json::Value;

pub(crate) struct EchoWorkload;

fn echo(number: u32) -> Call {
    let text = format!("Please echo {number}");
    Call::new("echo", Access::ReadAndUpdate, Some(text.into()))
}

impl Workload for EchoWorkload {
    fn property(&self) -> CheckName {
        CheckName::Service
    }

    fn request(&self, operation: ScriptedOperation<'_>) -> Option<Call> {
        Some(echo(operation.id))
    }

    fn check(&self, input: &HistoryInput<'_>) -> Result<HistoryReport, CertificateError> {
        let violation = results(input.history).find_map(|(operation, echoed)| {
            let sent = operation.call.as_ref()?.argument.as_deref()?;
            if sent == echoed {
                return None;
            }
            let message = format!("{} sent {sent} but received {echoed}", describe_client(operation));
            Some(service_violation(message, &[operation]))
        });
        Ok(to_report(violation))
    }
}

impl JsonWorkload for EchoWorkload {
    fn examples(&self) -> Vec<Call> {
        vec![echo(0)]
    }

    fn decode(&self, _: &Call, result: &str) -> Result<Reply, serde_json::Error> {
        // Formatting the value again removes differences in its escape sequences.
        let echoed: Value = serde_json::from_str(result)?;
        Ok(Reply::new(Some(echoed.to_string())))
    }
}

//! Points to the simulated date if a system does not start because it rejects a certificate.

use schism_scenario::StartDate;
use schism_sim::sim::SimulationError;

/// Parts of the messages of OpenSSL, Go, Java, .NET and rustls, in lower case. The peer of the program that rejects a
/// certificate is not told why, so any mention of one counts.
const CERTIFICATE_WORDS: [&str; 4] = ["certificate", "x509", "certpath", "not yet valid"];

/// Adds the remedy to an error that quotes a problem with a certificate.
pub(super) fn add_to(error: SimulationError, date: Option<StartDate>) -> SimulationError {
    match error {
        SimulationError::Aborted(cause, reason) if mentions_certificate(&reason) => {
            SimulationError::Aborted(cause, format!("{reason}\n{}", hint(date)))
        }
        other => other,
    }
}

fn mentions_certificate(text: &str) -> bool {
    let text = text.to_lowercase();
    CERTIFICATE_WORDS.iter().any(|word| text.contains(word))
}

fn hint(date: Option<StartDate>) -> String {
    let (when, remedy) = match date {
        None => (
            "in November 2023".to_owned(),
            r#"set `date = "now"` in the system file"#,
        ),
        Some(StartDate::Fixed(timestamp)) => (timestamp.into(), "change `date` in the system file"),
        Some(StartDate::Now(timestamp)) => (timestamp.into(), "give a fixed `date` in the system file"),
    };
    format!("the simulated date is {when}; if a certificate is not valid then, {remedy}")
}

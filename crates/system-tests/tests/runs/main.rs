//! The tests of runs, verdicts and reports. Most run the stores of `schism-kv`.

mod applied_entries;
mod comparison;
mod connected_majority;
mod database_crash_recovery;
mod event_format;
mod explanation;
mod fault_effects;
mod fixtures;
mod holds;
mod host_sockets;
mod html_report;
mod ineffective_faults;
mod link_faults;
mod livelock;
mod maximal_integers;
mod node_panics;
#[cfg(target_os = "linux")]
mod overload;
mod perfetto_export;
mod reasons;
mod recordings;
mod required_leader;
mod scenario_errors;
mod scenario_files;
mod second_leaders;
mod shrinking;
mod simulator_agreement;
mod text_reports;
mod ticket_sale;
mod triggered_faults;
mod untested;
mod viewer_data;

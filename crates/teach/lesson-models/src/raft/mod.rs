//! The lessons on Raft. Each follows a [script](crate::raft_script), and measures the state that the nodes recorded in the trace.
//!
//! * `intro`: an election, a write and a crash, for students who have not read the Raft paper.
//! * `election`: elections and split votes.
//! * `replication`: replication and commit.
//! * `log_repair`: the logs of the Raft paper's figure 7.
//! * `figure_8`: why entries of earlier terms are not committed by counting replicas.
//! * `election_results`: the winners and votes of elections.
//! * `script_results`: the results and evidence of a script's run.

mod election;
mod election_results;
mod figure_8;
mod intro;
mod log_repair;
mod replication;
mod script_results;

pub use election::RaftElection;
pub use figure_8::RaftFigure8;
pub use intro::RaftIntro;
pub use log_repair::RaftLogRepair;
pub use replication::RaftReplication;

use bank::{Accounts, Command, FileLog, Ledger, TypeConfig};
use openraft::BasicNode;
use proptest::prelude::*;
use schism_openraft::{Application, Disk};

struct Bank;

impl Application for Bank {
    type Config = TypeConfig;
    type Log = FileLog;
    type StateMachine = Ledger;
    type State = Accounts;

    fn node(&self, number: u64) -> (u64, BasicNode) {
        (number, BasicNode::default())
    }

    async fn open(&self, disk: &Disk) -> std::io::Result<(FileLog, Ledger)> {
        Ok((FileLog::open(disk.dir())?, Ledger::open(disk.dir())?))
    }

    fn commands(&self) -> impl Strategy<Value = Command> {
        prop_oneof![
            ("[a-c]", 1..100u64).prop_map(|(account, amount)| Command::Deposit { account, amount }),
            ("[a-c]", "[a-c]", 1..100u64).prop_map(|(from, to, amount)| Command::Transfer { from, to, amount }),
        ]
    }

    async fn state(&self, ledger: &Ledger) -> std::io::Result<Accounts> {
        Ok(ledger.accounts())
    }

    fn config(&self) -> Option<openraft::Config> {
        Some(bank::raft_config())
    }
}

#[schism_openraft::test]
fn bank_is_safe() -> Bank {
    Bank
}

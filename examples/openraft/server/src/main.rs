//! The `bank` command, which runs a node or calls a cluster.

mod client;
mod network;
mod rpc;
mod server;

use bank::Command;
use client::Client;
use std::error::Error;
use std::path::Path;
use std::process::ExitCode;

const USAGE: &str = "\
usage: bank serve ID ADDRESS DIRECTORY
       bank init NODES
       bank deposit NODES ACCOUNT AMOUNT
       bank transfer NODES FROM TO AMOUNT
       bank balances NODES
       bank leader NODES

NODES is a comma-separated list of addresses. For init, list every node in the order of the IDs 1, 2, ...";

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();

    match run(&arguments).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    match *arguments {
        ["serve", id, address, dir] => server::run(parse_number(id)?, address, Path::new(dir)).await?,
        ["init", nodes] => Client::new(nodes).init().await?,
        ["deposit", nodes, account, amount] => {
            let command = Command::Deposit {
                account: account.to_owned(),
                amount: parse_number(amount)?,
            };
            let balance = Client::new(nodes).write(command).await??;
            println!("{account} {balance}");
        }
        ["transfer", nodes, from, to, amount] => {
            let command = Command::Transfer {
                from: from.to_owned(),
                to: to.to_owned(),
                amount: parse_number(amount)?,
            };
            let balance = Client::new(nodes).write(command).await??;
            println!("{to} {balance}");
        }
        ["balances", nodes] => {
            let accounts = Client::new(nodes).accounts().await?;
            for (account, balance) in accounts.balances() {
                println!("{account} {balance}");
            }
        }
        ["leader", nodes] => println!("{}", Client::new(nodes).leader().await?),
        _ => return Err(USAGE.into()),
    }

    Ok(())
}

fn parse_number(text: &str) -> Result<u64, String> {
    text.parse()
        .map_err(|_| format!("`{text}` is not an integer from 0 to {}", u64::MAX))
}

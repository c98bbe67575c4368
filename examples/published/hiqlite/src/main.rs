//! A key-value server on hiqlite: `hiqlite-server DATA_DIR NODE_ID ALL_ADDRESSES [--local-reads]`.
//!
//! It implements the few Redis commands that schism's Redis client sends, so it needs no adapter.

use hiqlite::{Client, Node, NodeConfig, Param, RaftConfig};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

// An absent key has the empty value. `RETURNING` sees only the new row, so compare-and-set copies the old value.
const CREATE: &str = "CREATE TABLE IF NOT EXISTS kv (key TEXT PRIMARY KEY, value TEXT, found TEXT DEFAULT '')";
const GET: &str = "SELECT value FROM kv WHERE key = $1";
const PUT: &str = "REPLACE INTO kv (key, value) VALUES ($1, $2)";
const COMPARE_AND_SET: &str = "INSERT INTO kv (key, value) VALUES ($1, iif($2 = '', $3, ''))
    ON CONFLICT DO UPDATE SET found = value, value = iif(value = $2, $3, value) RETURNING found";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().collect();
    let [_, data_dir, node_id, addresses, options @ ..] = &args[..] else {
        return Err("usage: hiqlite-server DATA_DIR NODE_ID ALL_ADDRESSES [--local-reads]".into());
    };
    let local_reads = options == ["--local-reads"];
    let node = |(id, host)| Node { id, addr_raft: format!("{host}:8100"), addr_api: format!("{host}:8200") };
    let config = NodeConfig {
        node_id: node_id.parse()?,
        nodes: (1..).zip(addresses.split(',')).map(node).collect(),
        data_dir: data_dir.clone().into(),
        secret_raft: "not a secret in a test".into(),
        secret_api: "not a secret in a test".into(),
        // With the default timeouts, which are twice as long, most faults of `chaos` end before an election starts.
        raft_config: RaftConfig {
            heartbeat_interval: 250,
            election_timeout_min: 750,
            election_timeout_max: 1500,
            ..NodeConfig::default().raft_config
        },
        ..NodeConfig::default()
    };
    let client = hiqlite::start_node(config).await?;
    client.wait_until_healthy_db().await;
    while let Err(error) = client.execute(CREATE, vec![]).await {
        eprintln!("cannot create the table: {error}");
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    }
    let listener = TcpListener::bind("0.0.0.0:6379").await?;
    loop {
        tokio::spawn(serve(listener.accept().await?.0, client.clone(), local_reads));
    }
}

async fn serve(stream: TcpStream, client: Client, local_reads: bool) -> Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut command = Vec::new();
        for _ in 0..read_length(&mut stream).await? {
            let mut argument = vec![0; read_length(&mut stream).await? + 2];
            stream.read_exact(&mut argument).await?;
            command.push(str::from_utf8(&argument)?.trim_end().to_owned());
        }
        let command: Vec<&str> = command.iter().map(String::as_str).collect();
        // The client treats `ERR` as indeterminate.
        let reply = execute(&client, &command, local_reads).await;
        let reply = reply.unwrap_or_else(|error| format!("-ERR {:?}\r\n", error.to_string()));
        stream.write_all(reply.as_bytes()).await?;
    }
}

/// Reads the header of an array or a string, such as `*3` or `$5`.
async fn read_length(stream: &mut BufReader<TcpStream>) -> Result<usize> {
    let mut line = String::new();
    stream.read_line(&mut line).await?;
    Ok(line.trim_end().get(1..).ok_or("the connection is closed")?.parse()?)
}

async fn execute(client: &Client, command: &[&str], local_reads: bool) -> Result<String> {
    let params = |values: &[&str]| values.iter().map(|value| Param::Text((*value).to_owned())).collect();
    Ok(match *command {
        ["GET", key] => {
            let mut rows = if local_reads {
                client.query_raw(GET, params(&[key])).await?
            } else {
                client.query_consistent(GET, params(&[key])).await?
            };
            bulk_string(&rows.first_mut().map_or_else(String::new, |row| row.get("value")))
        }
        ["SET", key, value] => format!(":{}\r\n", client.execute(PUT, params(&[key, value])).await?),
        ["DEL", key] => format!(":{}\r\n", client.execute(PUT, params(&[key, ""])).await?),
        // The client's only script is compare-and-set.
        ["EVAL", _, _, key, expected, value] => {
            let mut row = client.execute_returning_one(COMPARE_AND_SET, params(&[key, expected, value])).await?;
            let found: String = row.get("found");
            format!("*2\r\n:{}\r\n{}", u8::from(found == expected), bulk_string(&found))
        }
        ["ROLE"] => {
            let is_leader = client.metrics_db().await?.state.is_leader();
            format!("*1\r\n{}", bulk_string(if is_leader { "master" } else { "slave" }))
        }
        _ => return Err("unknown command".into()),
    })
}

fn bulk_string(value: &str) -> String {
    if value.is_empty() { "$-1\r\n".to_owned() } else { format!("${}\r\n{value}\r\n", value.len()) }
}

//! A key-value server that knows nothing of schism. It keeps its data in the directory `data`.
//!
//! Usage: `store ENGINE SYNC`, where `SYNC` is `true`, or `false` to acknowledge writes without syncing them.
//!
//! * `engine`: the storage engines.
//! * `store`: opens an engine, and responds to a request.
//! * `thread_server` and `tokio_server`: accept HTTP connections, each for one request.

mod engine;
mod store;
mod thread_server;
#[cfg(feature = "tokio")]
mod tokio_server;

use engine::Durability;
use store::Store;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const ADDRESS: &str = "0.0.0.0:8080";

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, engine, sync] = arguments.as_slice() else {
        return Err("usage: store ENGINE SYNC".into());
    };
    let durability = if sync.parse()? {
        Durability::Synced
    } else {
        Durability::Unsynced
    };

    match engine.as_str() {
        "files" => thread_server::serve(Store::<engine::files::Files>::open(durability)?),
        #[cfg(feature = "fjall")]
        "fjall" => tokio_server::serve(Store::<engine::fjall::Fjall>::open(durability)?),
        #[cfg(feature = "raft-engine")]
        "raft-engine" => thread_server::serve(Store::<engine::raft_engine::RaftEngine>::open(durability)?),
        #[cfg(feature = "raft-engine")]
        "raft-engine-separate-sync" => {
            thread_server::serve(Store::<engine::raft_engine::SeparateSync>::open(durability)?)
        }
        #[cfg(feature = "redb")]
        "redb" => tokio_server::serve(Store::<engine::redb::Redb>::open(durability)?),
        _ => Err(format!("unknown engine `{engine}`; build with its feature").into()),
    }
}

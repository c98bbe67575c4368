//! Tests that usage is counted exactly once under network and process faults.

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::client::conn::http1;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use meter::gateway::{RetryPolicy, forward};
use meter::usage_accounts::UsageAccounts;
use meter::{IDEMPOTENCY_KEY, serve};
use schism::check::linearizability::sequential_model::Model;
use schism::harness::{CallRequest, CallResult, Service, WorkloadModel};
use schism::host::Host;
use schism::kv;
use serde::Serialize;
use std::sync::Arc;

/// The model of a customer's account.
struct Account;

#[derive(Debug, Clone)]
enum AccountOp {
    Add { customer: u64, amount: u64 },
    Total { customer: u64 },
}

#[derive(Debug, Clone, PartialEq, Serialize)]
struct Total(u64);

impl Model for Account {
    type State = u64;
    type Op = AccountOp;
    type Ret = Total;

    fn initial(&self) -> u64 {
        0
    }

    fn step(&self, total: &u64, op: &AccountOp, response: Option<&Total>) -> Option<u64> {
        let after = match op {
            AccountOp::Add { amount, .. } => total + amount,
            AccountOp::Total { .. } => *total,
        };
        response.is_none_or(|response| response.0 == after).then_some(after)
    }

    fn key(&self, op: &AccountOp) -> u64 {
        match op {
            AccountOp::Add { customer, .. } | AccountOp::Total { customer } => *customer,
        }
    }

    fn is_read(&self, op: &AccountOp) -> bool {
        matches!(op, AccountOp::Total { .. })
    }
}

impl WorkloadModel for Account {
    /// Maps scripted writes to additions of 1 to 9, and reads to queries of the total.
    fn map_operation(&self, op: &kv::Op) -> AccountOp {
        let customer = u64::from(op.key().0);
        match op.written_value() {
            Some(value) => AccountOp::Add { customer, amount: 1 + value % 9 },
            None => AccountOp::Total { customer },
        }
    }
}

/// The service, with the meter on n1 and the gateway on n2.
struct Meter {
    accounts: UsageAccounts,
    retry: RetryPolicy,
}

impl Meter {
    fn new(retry: RetryPolicy) -> Meter {
        Meter { accounts: UsageAccounts::default(), retry }
    }
}

impl Service for Meter {
    type Model = Account;

    fn model(&self) -> Account {
        Account
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let listener = host.listen(80).expect("the port should be free");
        loop {
            let connection = listener.accept().await;
            let (meter, this) = (self.clone(), host.clone());
            host.spawn(async move {
                let handler = async |request: Request<hyper::body::Incoming>| match this.name() {
                    "n1" => meter.accounts.handle(&request),
                    _ => forward(&request, meter.retry, || this.connect("n1", 80)).await,
                };
                // The client handles broken connections.
                let _ = serve(connection, handler).await;
            });
        }
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, AccountOp>) -> CallResult<Total> {
        // All clients use the gateway.
        let connection = match client.connect("n2", 80).await {
            Ok(connection) => connection,
            Err(error) => return error.into(),
        };
        let request = match call.op {
            AccountOp::Add { customer, amount } => Request::post(format!("/{customer}/{amount}")),
            AccountOp::Total { customer } => Request::get(format!("/{customer}")),
        };
        let request = request.header("host", "meter").header(IDEMPOTENCY_KEY, call.request_id.to_string());
        let request = request.body(Empty::<Bytes>::new()).expect("the request should be well formed");
        exchange(TokioIo::new(connection), request).await.unwrap_or(CallResult::Unknown)
    }

    /// Returns `true`, because every request carries an idempotency key and the meter caches the response to each key.
    fn is_idempotent(&self, _op: &AccountOp) -> bool {
        true
    }
}

/// Sends one request on a connection. Returns `None` if there is no response or the response is an error.
async fn exchange(
    connection: TokioIo<schism::host::stream::Stream>,
    request: Request<Empty<Bytes>>,
) -> Option<CallResult<Total>> {
    let (mut sender, connection) = http1::handshake(connection).await.ok()?;
    let exchange = async {
        let response = sender.send_request(request).await.ok()?;
        let status = response.status();
        let body = response.into_body().collect().await.ok()?.to_bytes();
        let total = || std::str::from_utf8(&body).ok()?.parse().ok().map(Total);
        if status == StatusCode::OK { total().map(CallResult::Ok) } else { None }
    };
    tokio::select! {
        biased;
        response = exchange => response,
        _ = connection => None,
    }
}

#[schism::test(scenario = "sims/gateway.toml", seeds = 20)]
fn usage_is_counted_once() -> Meter {
    Meter::new(RetryPolicy::IfIdempotent)
}

/// The gateway with its original retry policy. The testing guide shows how this test fails.
#[schism::test(scenario = "sims/gateway.toml", seeds = 20)]
#[ignore = "expected to fail"]
fn as_first_shipped() -> Meter {
    Meter::new(RetryPolicy::Always)
}

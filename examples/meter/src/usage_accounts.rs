//! The customers' usage accounts.

use crate::{HttpResponse, IDEMPOTENCY_KEY, text_response};
use hyper::{Method, Request, StatusCode};
use std::collections::BTreeMap;
use std::sync::Mutex;

/// The usage totals of all customers. All connections share the totals, which take the place of a database table.
#[derive(Debug, Default)]
pub struct UsageAccounts {
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    totals: BTreeMap<String, u64>,
    /// The cached response for each idempotency key.
    responses: BTreeMap<String, u64>,
}

impl UsageAccounts {
    /// Handles one request.
    pub fn handle<B>(&self, request: &Request<B>) -> HttpResponse {
        let mut parts = request.uri().path().trim_matches('/').split('/');
        let customer = parts.next().unwrap_or_default().to_owned();
        let amount = parts.next().map(str::parse);
        let key = request.headers().get(IDEMPOTENCY_KEY).and_then(|key| key.to_str().ok());
        match (request.method(), amount) {
            (&Method::GET, None) => text_response(StatusCode::OK, self.total(&customer).to_string()),
            (&Method::POST, Some(Ok(amount))) => {
                text_response(StatusCode::OK, self.add(&customer, amount, key).to_string())
            }
            _ => text_response(StatusCode::BAD_REQUEST, "POST /CUSTOMER/AMOUNT or GET /CUSTOMER\n"),
        }
    }

    fn total(&self, customer: &str) -> u64 {
        let table = self.table.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        table.totals.get(customer).copied().unwrap_or(0)
    }

    fn add(&self, customer: &str, amount: u64, key: Option<&str>) -> u64 {
        let mut table = self.table.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        if let Some(cached) = key.and_then(|key| table.responses.get(key)) {
            return *cached;
        }
        let total = table.totals.entry(customer.to_owned()).or_default();
        *total += amount;
        let total = *total;
        if let Some(key) = key {
            table.responses.insert(key.to_owned(), total);
        }
        total
    }
}

//! The model of a store, and whether its protocol and its consistency can have that model.

use super::{Checked, MAX_DURATION_MS, Parser, entries, field};
use crate::clients::has_redis_commands;
use crate::http_spec::HttpSpec;
use crate::spec::{ClientProtocol, SystemSpec};
use schism_checks::history::Call;
use schism_models::workloads::{NamedWorkload, WORKLOADS};
use schism_scenario::name_suggestions::allowed_names_help;

/// The name of the default model.
const KEY_VALUE: &str = "kv";
const ADAPTER_HELP: &str = r#"use `kind = "adapter"` with a client of your own, or remove `model`"#;

impl Parser<'_, '_> {
    /// Returns the model that the `protocol` table names, or `None` for the key-value store.
    pub(super) fn parse_model(&self) -> Checked<Option<&'static NamedWorkload>> {
        let Some(value) = field(self.protocol(), "model") else {
            return Ok(None);
        };
        let name: String = self.document.deserialize(value)?;

        let model = NamedWorkload::find(&name);
        if model.is_none() && name != KEY_VALUE {
            let mut names = vec![KEY_VALUE];
            names.extend(WORKLOADS.iter().map(|model| model.name));
            let help = allowed_names_help(&name, names);
            return self.error_at(self.protocol(), "model", format!("unknown model `{name}`"), &help);
        }
        Ok(model)
    }

    pub(super) fn validate_model(&self, spec: &SystemSpec) -> Checked {
        self.validate_convergence(spec)?;
        let Some(NamedWorkload { name, .. }) = spec.model else {
            return Ok(());
        };

        let error = |problem: String, help| self.error_at(self.protocol(), "model", problem, help);
        if spec.protocol.lock_session().is_some() {
            let problem = format!("a {name} has no lock sessions");
            return error(problem, "remove `model` or `lock_session_ms`");
        }

        if matches!(&spec.protocol, ClientProtocol::Redis(redis) if !redis.missing_operations.is_empty()) {
            let problem = format!("a {name} has no optional operations");
            return error(problem, "remove `model` or `missing_operations`");
        }

        let client = match spec.protocol {
            ClientProtocol::Etcd(_) => "etcd",
            ClientProtocol::Nats(_) => "NATS",
            ClientProtocol::Redis(_) if !has_redis_commands(name) => "Redis",
            ClientProtocol::Redis(_) | ClientProtocol::Http(_) | ClientProtocol::Adapter(_) => return Ok(()),
        };
        error(
            format!("the {client} client has no requests for a {name}"),
            ADAPTER_HELP,
        )
    }

    fn validate_convergence(&self, spec: &SystemSpec) -> Checked {
        self.check_range(self.root, "convergence_ms", 0, MAX_DURATION_MS)?;
        if spec.convergence.is_none() {
            return Ok(());
        }

        let name = match spec.model {
            _ if spec.protocol.lock_session().is_some() => "lock",
            Some(model) if model.eventual.is_none() => model.name,
            _ => return Ok(()),
        };
        let problem = format!("a {name} cannot be eventually consistent, because replicas cannot merge its updates");
        self.error_at(self.root, "convergence_ms", problem, "remove `convergence_ms`")
    }

    /// Checks that `http` has a request for each required operation of its model, and none for other operations. `calls` has
    /// an example of each, unless the model is the key-value store.
    pub(super) fn check_http_operations(&self, http: &HttpSpec, calls: Option<&[Call]>) -> Checked {
        let table = self.protocol();
        let missing = |name: &str| {
            let help = format!(r#"add, for example, {name} = {{ url = "http://{{address}}:8080/..." }}"#);
            self.error_at(table, name, format!("missing field `{name}`"), &help)
        };

        let Some(calls) = calls else {
            self.reject_fields(table, &["operations"], "a key-value store")?;
            return match (&http.get, &http.put) {
                (None, _) => missing("get"),
                (_, None) => missing("put"),
                (Some(_), Some(_)) => Ok(()),
            };
        };

        self.reject_fields(table, &["get", "put", "delete", "cas"], "this model")?;
        let kinds: Vec<&str> = calls.iter().map(|call| call.kind.as_str()).collect();
        for (key, _) in entries(field(table, "operations")) {
            let name: &str = key.get_ref();
            if !kinds.contains(&name) {
                let problem = format!("the model has no operation `{name}`");
                return self.error_at_key(key, problem, &allowed_names_help(name, kinds));
            }
        }
        match kinds.iter().find(|kind| !http.operations.contains_key(**kind)) {
            Some(kind) => missing(&format!("operations.{kind}")),
            None => Ok(()),
        }
    }
}

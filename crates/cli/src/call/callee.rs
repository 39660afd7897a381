//! Sends one request to an application, over HTTP or NATS, and reads its response.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use catga::applications::transport::{CallError, CallRequest, CallResponse, CallTransport, header};
use catga::applications::{HttpCalls, TRUST_ADVICE, nats_by_variables};
use catga_host::{Host, TokioHost};
use clap::Args;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use tokio::time::timeout;

use crate::failure::CommandError;
use crate::node::Reply;

/// The variable with the API key. An argument would be visible to other users of the machine.
const API_KEY: &str = "CATGA_API_KEY";

/// How long the response of a callee may take after its deadline.
const RETURN_TIME: Duration = Duration::from_secs(1);

/// An application, and the way to it.
#[derive(Debug, Args)]
pub(crate) struct CalleeOptions {
    /// The name of the application.
    application: String,
    /// Call over HTTP at this URL, or at several that commas separate. The API key in CATGA_API_KEY names the caller.
    #[arg(long, required_unless_present = "caller")]
    url: Option<String>,
    /// Call over NATS as this application. Nats__Url, Nats__User and the other settings of NATS apply.
    #[arg(long = "as", value_name = "CALLER", conflicts_with = "url")]
    caller: Option<String>,
    /// Permit a NATS server on another machine without credentials.
    #[arg(long, conflicts_with = "url")]
    trust_network: bool,
    /// How long to wait for the answer.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = clap::value_parser!(u64).range(1..=300))]
    wait: u64,
}

pub(super) struct Callee {
    application: String,
    transport: Box<dyn CallTransport>,
    host: Arc<dyn Host>,
    wait: Duration,
}

/// Why a call has no reply.
pub(super) struct Failed {
    pub(super) error: CommandError,
    pub(super) may_have_run: bool,
}

/// The part of the reply to `catga.contract` that people need.
#[derive(Deserialize)]
pub(super) struct Contract {
    pub(super) messages: Vec<ExportedMessage>,
    pub(super) events: Vec<ExportedEvent>,
    /// True if the caller may decrypt personal data, and read erasures.
    pub(super) people: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ExportedMessage {
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) version: u32,
    pub(super) oldest_version: u32,
    pub(super) format: String,
}

#[derive(Deserialize)]
pub(super) struct ExportedEvent {
    /// The current name, and then the former ones.
    pub(super) names: Vec<String>,
    pub(super) version: u32,
}

#[derive(Deserialize)]
struct Problem {
    code: String,
    detail: String,
    outcome: String,
}

impl CalleeOptions {
    pub(super) fn open(self) -> Result<Callee, Box<dyn Error>> {
        let Self { application, url, caller, trust_network, wait } = self;
        let invalid = |why: String| CommandError::new("invalid-configuration", why);
        let transport = match url {
            Some(url) => {
                let missing =
                    format!("set {API_KEY} to an API key with the grant `catga:application`");
                let key = std::env::var(API_KEY).map_err(|_| invalid(missing))?;
                Box::new(HttpCalls::new(url).api_key(key))
            }
            None => {
                let caller = caller.unwrap_or_default();
                nats_by_variables(&crate::config::variables(), caller.trim(), trust_network)?
            }
        };
        let advice = |why: String| why.replace(TRUST_ADVICE, "add --trust-network");
        transport.check().map_err(|why| invalid(advice(why)))?;
        let application = application.trim().to_owned();
        let host = Arc::new(TokioHost::current());
        Ok(Callee { application, transport, host, wait: Duration::from_secs(wait) })
    }
}

impl Callee {
    pub(super) fn random_key(&self) -> String {
        format!("{:016x}{:016x}", self.host.random(), self.host.random())
    }

    /// What the application exports to this caller.
    pub(super) async fn contract(&self) -> Result<Reply<Contract>, CommandError> {
        let request = CallRequest { name: "catga.contract".to_owned(), ..CallRequest::default() };
        let reply = self.call(request).await.map_err(|failed| failed.error)?;
        let json: Value = reply.parse().unwrap_or_default();
        let body = Contract::deserialize(&json).map_err(|_| self.unexpected(200).error)?;
        Ok(Reply { body, json })
    }

    /// Sends `request` once, and returns the JSON of its reply.
    pub(super) async fn call(&self, mut request: CallRequest) -> Result<String, Failed> {
        request.headers.set(header::CONTENT_TYPE, "application/json");
        request.headers.set(header::DEADLINE, self.wait.as_millis());
        let call = self.transport.call(&self.host, &self.application, request);
        match timeout(self.wait + RETURN_TIME, call).await {
            Ok(Ok(response)) => self.reply(&response),
            Ok(Err(CallError::NotSent(why))) => Err(Failed::new("unreachable", why, false)),
            Ok(Err(CallError::TooLarge(why))) => Err(Failed::new("command-too-large", why, false)),
            Ok(Err(error)) => Err(Failed::new("no-response", error.to_string(), true)),
            Err(_) => {
                let Self { application, transport, wait, .. } = self;
                let why = transport.problem().unwrap_or_else(|| format!("on {transport}"));
                let why = format!("`{application}` has not answered within {wait:?}: {why}");
                Err(Failed::new("no-response", why, true))
            }
        }
    }

    fn reply(&self, response: &CallResponse) -> Result<String, Failed> {
        let CallResponse { status, body, .. } = response;
        if *status == 200 && serde_json::from_slice::<IgnoredAny>(body).is_ok() {
            return Ok(String::from_utf8_lossy(body).into_owned());
        }
        let Problem { code, detail, outcome } =
            serde_json::from_slice(body).map_err(|_| self.unexpected(*status))?;
        Err(Failed::new(&code, detail, outcome != "not-executed"))
    }

    fn unexpected(&self, status: u16) -> Failed {
        let why = format!(
            "the response with the status {status} on {} is not that of an export; a proxy may have answered",
            self.transport
        );
        Failed::new("unexpected-response", why, true)
    }
}

impl Failed {
    fn new(code: &str, detail: String, may_have_run: bool) -> Self {
        Self { error: CommandError::new(code, detail), may_have_run }
    }
}

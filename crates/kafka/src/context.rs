use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use parking_lot::Mutex;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::{ClientContext, Statistics};
use tokio::runtime::Handle;

use crate::login::Login;

/// Gets the events of one client. A failed call returns only a code, such as a timeout; its cause is an event.
#[derive(Clone)]
pub(crate) struct Context {
    login: Option<Login>,
    runtime: Handle,
    pub(crate) heard: Arc<Mutex<Heard>>,
}

/// What a client has reported.
#[derive(Default)]
pub(crate) struct Heard {
    /// Counts all events.
    pub(crate) events: u64,
    /// Counts the events after which a partition may be another one: a lost connection, or a new id of the topic.
    pub(crate) doubts: u64,
    /// How often all brokers have failed.
    pub(crate) outages: u32,
    pub(crate) is_login_refused: bool,
    /// The offset that a consumer fetches next in each partition, as of its last statistics.
    pub(crate) positions: BTreeMap<i32, i64>,
    /// The text of the last error, which may be only the end of a partition.
    pub(crate) reason: String,
    /// Why a broker has last refused the records of the present call.
    pub(crate) refusal: Option<String>,
    /// Why the last connection has failed.
    cause: Option<String>,
}

impl Context {
    pub(crate) fn new(login: Option<Login>, runtime: Handle) -> Self {
        Self { login, runtime, heard: Arc::default() }
    }

    /// Adds the last refusal, or else the last failure of a connection, to `error`.
    pub(crate) fn explain(&self, error: impl std::fmt::Display) -> String {
        let heard = self.heard.lock();
        match heard.refusal.as_ref().or(heard.cause.as_ref()) {
            // librdkafka takes the first bytes of any answer for its size.
            Some(cause) if cause.contains("Invalid response size") => {
                format!("{error}; that port may belong to another program, or need TLS: {cause}")
            }
            Some(cause) => format!("{error}; the client's last error: {cause}"),
            None => error.to_string(),
        }
    }
}

impl ClientContext for Context {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        let mut heard = self.heard.lock();
        heard.events += 1;
        if let Some((_, refusal)) = message.split_once("ProduceRequest failed: Broker: ") {
            // Without the client's next actions.
            heard.refusal = refusal.split(": ").next().map(str::to_owned);
        }
        let is_debug = matches!(level, RDKafkaLogLevel::Debug);
        if facility == "FAIL" && (!is_debug || heard.cause.is_none()) {
            // Without the name of the thread.
            let cause = message.split_once("]: ").map_or(message, |(_, cause)| cause);
            heard.cause = Some(cause.to_owned());
        }
        // librdkafka goes on at the same offset in a topic that was created again, and only logs that.
        if facility == "FAIL" && !is_failed_attempt(message)
            || message.contains(" changed id from ")
        {
            heard.doubts += 1;
        }
        drop(heard);
        // The bridge reports what stops it.
        if !is_debug {
            tracing::debug!(facility, "librdkafka: {message}");
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let mut heard = self.heard.lock();
        heard.events += 1;
        reason.clone_into(&mut heard.reason);
        match error.rdkafka_error_code() {
            Some(RDKafkaErrorCode::AllBrokersDown) => heard.outages += 1,
            Some(RDKafkaErrorCode::Authentication) => {
                heard.is_login_refused = true;
                heard.cause = Some(reason.to_owned());
            }
            _ => {}
        }
    }

    fn stats(&self, statistics: Statistics) {
        let partitions = statistics.topics.into_values().flat_map(|topic| topic.partitions);
        let positions =
            partitions.map(|(number, partition)| (number, partition.next_offset)).collect();
        let mut heard = self.heard.lock();
        heard.events += 1;
        heard.positions = positions;
    }

    fn generate_oauth_token(&self, _: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        self.heard.lock().events += 1;
        let login = self.login.as_ref().ok_or("it has no login")?;
        login.token(&self.runtime).map_err(|error| error as _)
    }
}

impl ConsumerContext for Context {}

/// True if the connection of this failure never came up. It has brought no records, and may fail again each second.
fn is_failed_attempt(failure: &str) -> bool {
    let state = failure.rsplit_once(" in state ").map(|(_, state)| state);
    state.is_some_and(|state| !state.starts_with("UP") && !state.starts_with("REAUTH"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_connection_that_was_up_is_a_reason_for_doubt() {
        assert!(is_failed_attempt("Connection refused (after 0ms in state CONNECT) (_TRANSPORT)"));
        assert!(!is_failed_attempt("Disconnected (after 5135ms in state UP) (_TRANSPORT)"));
        assert!(!is_failed_attempt("a text that left no room for the state"));
    }
}

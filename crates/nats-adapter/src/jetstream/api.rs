//! Requests to the JSON API of JetStream (`jetstream_api.go` of nats-server).

use std::fmt;
use std::time::{Duration, Instant};

use async_nats::{HeaderMap, Message};
use catga_tape::StoreError;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::NatsConnection;
use crate::connection::link::{Link, RequestError};

/// How long a request is repeated while JetStream has no leader.
const REPEAT_FOR: Duration = Duration::from_secs(5);
const REPEAT_DELAY: Duration = Duration::from_millis(100);

/// The timeouts of the first attempt and of later ones. During an election, servers drop requests without an answer.
const TIMEOUTS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(2)];

/// The values of `err_code` (`errors.json` of nats-server).
pub(super) mod code {
    pub(crate) const ACCOUNT_FULL: u32 = 10002;
    pub(crate) const NO_PEERS: u32 = 10005;
    pub(crate) const NOT_AVAILABLE: u32 = 10008;
    pub(crate) const SERVER_FULL: u32 = 10023;
    pub(crate) const NO_MESSAGE: u32 = 10037;
    pub(crate) const OFF_FOR_ACCOUNT: u32 = 10039;
    pub(crate) const NO_STORAGE: u32 = 10047;
    pub(crate) const MESSAGE_TOO_LARGE: u32 = 10054;
    pub(crate) const STREAM_EXISTS: u32 = 10058;
    pub(crate) const NO_STREAM: u32 = 10059;
    pub(crate) const WRONG_LAST_SEQUENCE: u32 = 10071;
    pub(crate) const NOT_CLUSTERED: u32 = 10074;
    pub(crate) const OFF: u32 = 10076;
    pub(crate) const STORE_FAILED: u32 = 10077;
    pub(crate) const MAX_BYTES_REQUIRED: u32 = 10113;
    pub(crate) const MAX_BYTES_TOO_LARGE: u32 = 10122;
}

const OFF: &str =
    "NATS answers, but JetStream is off: start it with -js, or enable it for this account";
const NO_MAJORITY: &str =
    "check that a majority of the servers runs, and their logs for a full disk";

/// The error of a request to the JetStream API.
#[derive(Clone, Debug)]
pub(super) enum ApiError {
    Unanswered(RequestError),
    Rejected(Rejection),
    /// The servers of a stream run, but none of them leads it.
    NoLeader,
    Malformed(String),
}

/// The `error` of a response.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Rejection {
    /// As in HTTP.
    #[serde(rename = "code")]
    status: u16,
    #[serde(default, rename = "err_code")]
    pub(super) code: u32,
    #[serde(default)]
    pub(super) description: String,
}

/// Sends an idempotent request, and retries it during elections.
pub(super) async fn request<T: DeserializeOwned>(
    connection: &NatsConnection,
    operation: &str,
    body: &Value,
) -> Result<T, ApiError> {
    repeat(connection, |within| {
        request_once(connection, connection.link(), operation, body, within)
    })
    .await
}

/// Retries `attempt` while its error may be caused by an election. `attempt` receives its timeout.
pub(super) async fn repeat<T, F: Future<Output = Result<T, ApiError>>>(
    connection: &NatsConnection,
    attempt: impl Fn(Duration) -> F,
) -> Result<T, ApiError> {
    let since = Instant::now();
    let mut within = TIMEOUTS[0];
    loop {
        match attempt(within).await {
            Err(error) if error.is_transient(connection) && since.elapsed() < REPEAT_FOR => {}
            result => return result,
        }
        within = TIMEOUTS[1];
        connection.thread().sleep(REPEAT_DELAY).await;
    }
}

pub(super) async fn request_once<T: DeserializeOwned>(
    connection: &NatsConnection,
    link: &Link,
    operation: &str,
    body: &Value,
    within: Duration,
) -> Result<T, ApiError> {
    let pending =
        link.send(format!("$JS.API.{operation}"), HeaderMap::new(), body.to_string().into())?;
    decode(&pending.wait(connection.thread(), within).await?)
}

/// Reads a response, or the error in it.
pub(super) fn decode<T: DeserializeOwned>(response: &Message) -> Result<T, ApiError> {
    #[derive(Deserialize)]
    struct Outcome {
        error: Option<Rejection>,
    }
    let malformed = |error: serde_json::Error| ApiError::Malformed(error.to_string());
    match serde_json::from_slice::<Outcome>(&response.payload).map_err(malformed)?.error {
        Some(rejection) => Err(ApiError::Rejected(rejection)),
        None => serde_json::from_slice(&response.payload).map_err(malformed),
    }
}

impl ApiError {
    /// The `err_code` of a rejection.
    pub(super) fn code(&self) -> Option<u32> {
        match self {
            Self::Rejected(rejection) => Some(rejection.code),
            _ => None,
        }
    }

    /// True if the server had no room. It checks that before it stores or replicates a message.
    pub(super) fn is_full(&self) -> bool {
        let Self::Rejected(Rejection { code, description, .. }) = self else { return false };
        match *code {
            code::ACCOUNT_FULL | code::SERVER_FULL | code::NO_STORAGE => true,
            code::STORE_FAILED => {
                ["maximum bytes exceeded", "maximum messages exceeded"].contains(&&**description)
            }
            _ => false,
        }
    }

    fn is_transient(&self, connection: &NatsConnection) -> bool {
        match self {
            Self::Unanswered(_) if connection.link().denial().is_some() => false,
            Self::Unanswered(RequestError::NoResponders) => !is_without_jetstream(connection),
            Self::Unanswered(RequestError::NotSent(_)) | Self::Malformed(_) => false,
            Self::Unanswered(RequestError::Disconnected | RequestError::TimedOut(_)) => true,
            Self::NoLeader => true,
            Self::Rejected(rejection) => {
                [code::NOT_AVAILABLE, code::NO_PEERS].contains(&rejection.code)
            }
        }
    }

    /// Describes the failure of `action`, such as `create the stream CATGA_orders`.
    pub(super) fn explain(&self, connection: &NatsConnection, action: &str) -> StoreError {
        let failed = format!("cannot {action} in NATS at {} ({self})", connection.options());
        let rejection = match self {
            Self::Rejected(rejection) => rejection,
            Self::NoLeader => return StoreError::Unavailable(format!("{failed}: {NO_MAJORITY}")),
            Self::Malformed(_) => return StoreError::Unavailable(failed),
            Self::Unanswered(error) => return unanswered(connection, error, &failed),
        };
        match rejection.code {
            code::OFF | code::OFF_FOR_ACCOUNT => StoreError::Unusable(OFF.to_owned()),
            code::NOT_CLUSTERED => StoreError::Unusable(
                "this NATS is one server: set Nats__Replicas=1, or add servers".to_owned(),
            ),
            code::NOT_AVAILABLE => StoreError::Unavailable(format!("{failed}: {NO_MAJORITY}")),
            code::NO_PEERS => StoreError::Unavailable(format!(
                "{failed}: start a server for each replica, or set Nats__Replicas"
            )),
            code::MAX_BYTES_REQUIRED => StoreError::Unusable(format!(
                "{failed}: set Nats__MaxBytes to the most bytes that the journal may take"
            )),
            code::MAX_BYTES_TOO_LARGE => {
                StoreError::Unusable(format!("{failed}: lower Nats__MaxBytes"))
            }
            code::MESSAGE_TOO_LARGE => StoreError::Unusable(format!(
                "{failed}: raise the max_msg_size of the stream, or restart the nodes"
            )),
            _ if self.is_full() => StoreError::Full(format!(
                "{failed}: raise the storage limit of the stream, the account or the server"
            )),
            // A stream that does not exist is reported by `JournalStream`, which confirms that first.
            code::NO_STREAM => StoreError::Unavailable(failed),
            _ if rejection.status == 400 => StoreError::Unusable(failed),
            _ => StoreError::Unavailable(failed),
        }
    }
}

fn unanswered(connection: &NatsConnection, error: &RequestError, failed: &str) -> StoreError {
    if let Some(denial) = connection.link().denial() {
        return StoreError::Unusable(denial);
    }
    match error {
        RequestError::NoResponders if is_without_jetstream(connection) => {
            StoreError::Unusable(OFF.to_owned())
        }
        RequestError::NoResponders => {
            StoreError::Unavailable(format!("{OFF}. If it is on, its servers have no leader"))
        }
        RequestError::TimedOut(_) => StoreError::Unavailable(format!("{failed}: {NO_MAJORITY}")),
        RequestError::NotSent(_) | RequestError::Disconnected => connection.link().failure(error),
    }
}

/// True if the server has no JetStream, and no cluster in which another server could have it.
fn is_without_jetstream(connection: &NatsConnection) -> bool {
    let server = connection.client().server_info();
    !server.jetstream && server.cluster.is_none()
}

impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        Self::Unanswered(error)
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unanswered(error) => error.fmt(f),
            Self::NoLeader => f.write_str("the stream has no leader"),
            Self::Rejected(Rejection { code, description, .. }) => {
                write!(f, "{description}, error {code}")
            }
            Self::Malformed(reason) => {
                write!(f, "cannot decode the response of JetStream: {reason}")
            }
        }
    }
}

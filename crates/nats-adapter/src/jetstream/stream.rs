use std::time::Duration;

use async_nats::HeaderMap;
use async_nats::header::NATS_EXPECTED_LAST_SEQUENCE;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use catga_tape::{Ends, StoreError};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::api::{self, ApiError, code};
use super::settings::{self, StreamSettings};
use crate::NatsConnection;
use crate::connection::link::{PendingRequest, RequestError};
use crate::names::StreamName;

/// How long the server may take to acknowledge the next message.
const ACK_TIMEOUT: Duration = Duration::from_secs(2);

/// A server that is silent for this long counts as down. It would answer a heartbeat each second.
pub(super) const REPLICA_SILENCE: Duration = Duration::from_secs(2);

const REPLICAS_IN_A_CLUSTER: usize = 3;

/// A stream of a journal, which may not exist.
#[derive(Clone, Debug)]
pub(super) struct JournalStream {
    pub(super) connection: NatsConnection,
    pub(super) name: StreamName,
}

/// The response to `STREAM.INFO`.
#[derive(Debug, Deserialize)]
pub(super) struct StreamInfo {
    pub(super) config: StreamSettings,
    state: State,
    pub(super) cluster: Option<Group>,
}

#[derive(Debug, Deserialize)]
struct State {
    first_seq: u64,
    last_seq: u64,
}

/// The servers that store a stream.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Group {
    /// Empty during an election.
    pub(super) leader: String,
    /// The other servers.
    pub(super) replicas: Vec<Replica>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Replica {
    pub(super) name: String,
    /// True if the server has said that it stops, or has been silent for minutes.
    #[serde(default)]
    offline: bool,
    /// The nanoseconds since the leader has heard of it; 0 if this leader never has.
    #[serde(default)]
    active: i64,
}

impl Replica {
    pub(super) fn is_down(&self) -> bool {
        let silence = Duration::from_nanos(self.active.unsigned_abs());
        self.offline || silence.is_zero() || silence >= REPLICA_SILENCE
    }
}

impl JournalStream {
    /// Asks the leader of the stream for its settings and state. None if the stream does not exist.
    pub(super) async fn find(&self) -> Result<Option<StreamInfo>, StoreError> {
        let found = api::repeat(&self.connection, |within| self.find_once(within)).await;
        found.map_err(|error| self.failure("query", &error))
    }

    async fn find_once(&self, within: Duration) -> Result<Option<StreamInfo>, ApiError> {
        #[derive(Deserialize)]
        struct Names {
            streams: Option<Vec<String>>,
        }
        let connection = &self.connection;
        let link = self.connection.link();
        let operation = format!("STREAM.INFO.{}", self.name.stream);
        match api::request_once::<StreamInfo>(connection, link, &operation, &json!({}), within)
            .await
        {
            // Without a leader, each server of the stream answers with its own state, which may be old.
            Ok(info) if info.config.num_replicas > 1 && !info.has_leader() => {
                Err(ApiError::NoLeader)
            }
            Ok(info) => Ok(Some(info)),
            // A server that is still recovering the stream also reports it as missing. Only the leader of the cluster
            // answers `STREAM.NAMES`, so confirm with that.
            Err(error) if error.code() == Some(code::NO_STREAM) => {
                let filter = json!({ "subject": self.name.subject });
                let names: Names =
                    api::request_once(connection, link, "STREAM.NAMES", &filter, within).await?;
                let exists = names.streams.unwrap_or_default().contains(&self.name.stream);
                if exists { Err(ApiError::NoLeader) } else { Ok(None) }
            }
            Err(error) => Err(error),
        }
    }

    /// As [`find`](Self::find), for a stream that must exist.
    pub(super) async fn info(&self) -> Result<StreamInfo, StoreError> {
        self.find().await?.ok_or_else(|| {
            StoreError::Missing(format!(
                "stream {} does not exist in NATS at {}: check Nats__Url and the account, or restore a backup",
                self.name.stream,
                self.connection.options()
            ))
        })
    }

    /// Creates the stream unless it exists.
    pub(super) async fn create(&self, max_bytes: Option<u64>) -> Result<(), StoreError> {
        if self.find().await?.is_some() {
            return Ok(());
        }
        let is_clustered = self.connection.client().server_info().cluster.is_some();
        let created = match self.connection.options().replicas {
            Some(replicas) => self.create_with(replicas, max_bytes).await,
            None if is_clustered => {
                match self.create_with(REPLICAS_IN_A_CLUSTER, max_bytes).await {
                    // A leaf node has the name of a cluster even if it is alone.
                    Err(error) if error.code() == Some(code::NOT_CLUSTERED) => {
                        self.create_with(1, max_bytes).await
                    }
                    created => created,
                }
            }
            None => self.create_with(1, max_bytes).await,
        };
        match created {
            Err(error) if error.code() != Some(code::STREAM_EXISTS) => {
                Err(self.failure("create", &error))
            }
            _ => Ok(()),
        }
    }

    async fn create_with(
        &self,
        replicas: usize,
        max_bytes: Option<u64>,
    ) -> Result<IgnoredAny, ApiError> {
        let operation = format!("STREAM.CREATE.{}", self.name.stream);
        let settings = settings::for_new_stream(&self.name, replicas, max_bytes);
        api::request(&self.connection, &operation, &settings).await
    }

    /// Sends `message`, which the server stores only if its sequence is `sequence`.
    pub(super) fn publish(
        &self,
        sequence: u64,
        message: Bytes,
    ) -> Result<PendingRequest, RequestError> {
        let mut headers = HeaderMap::new();
        headers.insert(NATS_EXPECTED_LAST_SEQUENCE, (sequence - 1).to_string());
        self.connection.link().send(self.name.subject.clone(), headers, message)
    }

    /// Waits for the acknowledgement of a [published](Self::publish) message. False if `sequence` was not the next one.
    pub(super) async fn acknowledged(
        &self,
        sequence: u64,
        pending: PendingRequest,
    ) -> Result<bool, ApiError> {
        #[derive(Deserialize)]
        struct Ack {
            seq: u64,
        }
        match api::decode(&pending.wait(self.connection.thread(), ACK_TIMEOUT).await?) {
            Ok(Ack { seq }) if seq == sequence => Ok(true),
            Ok(Ack { seq }) => {
                Err(ApiError::Malformed(format!("it has the sequence {seq}, not {sequence}")))
            }
            Err(error) if error.code() == Some(code::WRONG_LAST_SEQUENCE) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Asks the leader of the stream for the last message and its sequence.
    pub(super) async fn last_message(&self) -> Result<Option<(u64, Bytes)>, StoreError> {
        #[derive(Deserialize)]
        struct Response {
            message: Stored,
        }
        #[derive(Deserialize)]
        struct Stored {
            seq: u64,
            #[serde(default)]
            data: String,
        }
        let operation = format!("STREAM.MSG.GET.{}", self.name.stream);
        let last = json!({ "last_by_subj": self.name.subject });
        let message = match api::request::<Response>(&self.connection, &operation, &last).await {
            Ok(response) => response.message,
            Err(error) if error.code() == Some(code::NO_MESSAGE) => return Ok(None),
            Err(error) => return Err(self.failure("read", &error)),
        };
        match BASE64_STANDARD.decode(message.data) {
            Ok(data) => Ok(Some((message.seq, data.into()))),
            Err(error) => Err(self.failure("read", &ApiError::Malformed(error.to_string()))),
        }
    }

    /// Removes the messages below `sequence`.
    pub(super) async fn purge(&self, sequence: u64) -> Result<(), StoreError> {
        // To the server, 0 means all messages.
        if sequence <= 1 {
            return Ok(());
        }
        let operation = format!("STREAM.PURGE.{}", self.name.stream);
        let below = json!({ "seq": sequence });
        let purged = api::request::<IgnoredAny>(&self.connection, &operation, &below).await;
        purged.map(drop).map_err(|error| self.failure("purge", &error))
    }

    /// Describes the failure of `action`, such as `read`.
    pub(super) fn failure(&self, action: &str, error: &ApiError) -> StoreError {
        error.explain(&self.connection, &format!("{action} the stream {}", self.name.stream))
    }
}

impl StreamInfo {
    pub(super) fn ends(&self) -> Ends {
        // A stream that never had a message has the first sequence 0.
        Ends { first: self.state.first_seq.max(1), last: self.state.last_seq }
    }

    fn has_leader(&self) -> bool {
        self.cluster.as_ref().is_some_and(|group| !group.leader.is_empty())
    }
}

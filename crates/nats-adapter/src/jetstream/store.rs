use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_tape::{Pointer, Store, StoreError, Tape};

use super::api::{self, ApiError};
use super::durability::DurabilityCheck;
use super::stream::JournalStream;
use super::tape::JetStreamTape;
use super::version;
use crate::NatsConnection;
use crate::connection::link::RequestError;
use crate::names::{Application, StreamName};

/// The size limit of the pointer's stream, if `max_bytes` is set. Small, since the server reserves the space and only
/// restores add messages.
const POINTER_BYTES_MAX: u64 = 1 << 20;

impl NatsConnection {
    /// The journal of `application` in JetStream. Sends nothing.
    ///
    /// # Errors
    /// When the name has other characters than letters, digits, `-` and `_`, or more than 64.
    pub fn store(&self, application: &str) -> Result<Arc<dyn Store>, StoreError> {
        let application = Application::new(application)?;
        Ok(Arc::new(JetStreamStore::new(self.clone(), application.pointer(), application)))
    }
}

/// The streams of one application. The revision of the pointer is the sequence of the last message in its stream.
#[derive(Debug)]
pub(super) struct JetStreamStore {
    application: Application,
    pointer: JournalStream,
    durability: DurabilityCheck,
}

impl JetStreamStore {
    pub(super) fn new(
        connection: NatsConnection,
        pointer: StreamName,
        application: Application,
    ) -> Self {
        let pointer = JournalStream { connection, name: pointer };
        Self { application, pointer, durability: DurabilityCheck::default() }
    }

    fn connection(&self) -> &NatsConnection {
        &self.pointer.connection
    }

    fn tape(&self, incarnation: u64) -> Result<JournalStream, StoreError> {
        version::check(self.connection())?;
        Ok(JournalStream {
            connection: self.connection().clone(),
            name: self.application.tape(incarnation),
        })
    }

    async fn has_pointer_stream(&self) -> Result<bool, StoreError> {
        version::check(self.connection())?;
        let Some(info) = self.pointer.find().await? else { return Ok(false) };
        info.config.check(&self.pointer.name).map(|()| true)
    }

    /// Appends `value` to the stream of the pointer. False if `sequence` is not the next one.
    async fn append_pointer(&self, sequence: u64, value: &Bytes) -> Result<bool, ApiError> {
        let attempt = |_| async {
            let pending = self.pointer.publish(sequence, value.clone())?;
            match self.pointer.acknowledged(sequence, pending).await {
                // Retry only if no server has received the message. Otherwise false could be caused by this call's own
                // first attempt.
                Err(ApiError::Unanswered(RequestError::NoResponders)) => Err(ApiError::NoLeader),
                result => Ok(result),
            }
        };
        api::repeat(self.connection(), attempt).await?
    }
}

impl Store for JetStreamStore {
    fn pointer(&self) -> BoxFuture<'_, Result<Option<Pointer>, StoreError>> {
        Box::pin(async move {
            if !self.has_pointer_stream().await? {
                return Ok(None);
            }
            let last = self.pointer.last_message().await?;
            Ok(last.map(|(revision, value)| Pointer { revision, value }))
        })
    }

    fn swap_pointer(&self, revision: u64, value: Bytes) -> BoxFuture<'_, Result<bool, StoreError>> {
        Box::pin(async move {
            let Some(sequence) = revision.checked_add(1) else { return Ok(false) };
            if !self.has_pointer_stream().await? {
                if revision > 0 {
                    return Ok(false);
                }
                let max_bytes = self.connection().options().max_bytes.map(|_| POINTER_BYTES_MAX);
                self.pointer.create(max_bytes).await?;
            }
            let swapped = self.append_pointer(sequence, &value).await;
            swapped.map_err(|error| self.pointer.failure("write to", &error))
        })
    }

    fn create(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>> {
        Box::pin(async move {
            self.tape(incarnation)?.create(self.connection().options().max_bytes).await?;
            self.open(incarnation).await
        })
    }

    fn open(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>> {
        Box::pin(async move {
            let stream = self.tape(incarnation)?;
            let info = stream.info().await?;
            info.config.check(&stream.name)?;
            let durability = self.durability.run(&stream, &info).await?;
            Ok(Arc::new(JetStreamTape::new(stream, &info.config, &durability)) as Arc<dyn Tape>)
        })
    }
}

impl fmt::Display for JetStreamStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JetStream at {}, application {}", self.connection().options(), self.application)
    }
}

use bytes::Bytes;
use catga_tape::{Store, StoreError};

use super::store::JetStreamStore;
use crate::NatsConnection;
use crate::names::Application;

/// Names the kind of store that has the journal of an application, for nodes that lack the settings of that store.
///
/// It is a pointer in a stream of its own, since any message in the journal's pointer means that NATS has the journal.
#[derive(Debug)]
pub struct StoreMarker {
    pointer: JetStreamStore,
    stream: String,
}

impl NatsConnection {
    /// The marker of `application`. Sends nothing.
    ///
    /// # Errors
    /// As for [`store`](Self::store).
    pub fn marker(&self, application: &str) -> Result<StoreMarker, StoreError> {
        let application = Application::new(application)?;
        let name = application.marker();
        Ok(StoreMarker {
            stream: name.stream.clone(),
            pointer: JetStreamStore::new(self.clone(), name, application),
        })
    }

    /// True if the connected server has JetStream.
    pub fn has_jetstream(&self) -> bool {
        self.client().server_info().jetstream
    }
}

impl StoreMarker {
    /// The name of its stream.
    pub fn stream(&self) -> &str {
        &self.stream
    }

    /// The kind of store, such as `postgres`; none if no node has written one.
    ///
    /// # Errors
    /// When JetStream is off, does not answer or denies the request.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub async fn read(&self) -> Result<Option<String>, StoreError> {
        let last = self.pointer.pointer().await?;
        Ok(last.map(|last| String::from_utf8_lossy(&last.value).into_owned()))
    }

    /// Sets the kind of store. Of concurrent writes, one counts.
    ///
    /// # Errors
    /// As for [`read`](Self::read), and when the stream cannot be created.
    ///
    /// # Cancel safety
    /// After dropping the future, the marker may be written.
    pub async fn write(&self, kind: &'static str) -> Result<(), StoreError> {
        let revision = self.pointer.pointer().await?.map_or(0, |last| last.revision);
        self.pointer.swap_pointer(revision, Bytes::from(kind)).await.map(drop)
    }
}

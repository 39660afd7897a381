use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_tape::adapter::check_format;
use catga_tape::{Pointer, Store, StoreError, Tape};
use mongodb::bson::{Bson, doc};
use tokio::sync::OnceCell;

use super::collection::{Collection, binary, bytes};
use super::connections::{Connections, int};
use super::names::Names;
use super::settings::{Settings, check_collection, check_server};
use super::tape::MongoTape;
use crate::server::Server;

/// The version of the collections. The records have a version of their own.
const FORMAT: u64 = 1;

/// The `_id` of the only document in the collection of the pointer.
const POINTER: &str = "pointer";

/// The collections of one application.
pub(crate) struct MongoStore {
    connections: Arc<Connections>,
    /// Set once the server is known to be a replica set.
    is_checked: OnceCell<()>,
}

impl MongoStore {
    /// # Errors
    /// When `app` is not a valid name.
    pub(crate) fn new(server: Server, app: &str) -> Result<Self, StoreError> {
        let connections = Connections::new(server, Names::new(app)?);
        Ok(Self { connections, is_checked: OnceCell::new() })
    }

    /// Reads the pointer, and checks the format.
    async fn read_pointer(&self) -> Result<Option<Pointer>, StoreError> {
        let connections = &self.connections;
        self.is_checked.get_or_try_init(|| check_server(connections)).await?;
        let find = doc! { "find": connections.names.pointer(), "filter": { "_id": POINTER } };
        let Some(mut pointer) = connections.find_latest(find).await? else { return Ok(None) };
        check_format(self, connections.number(&pointer, "format")?, FORMAT)?;
        let revision = connections.number(&pointer, "revision")?;
        let value = pointer.remove("value").and_then(bytes).ok_or_else(|| connections.foreign())?;
        Ok(Some(Pointer { revision, value }))
    }

    /// Checks that the server and the existing pointer can hold a journal.
    async fn prepare(&self) -> Result<Settings, StoreError> {
        // A capped collection or a view is named before its documents are misread.
        self.is_checked.get_or_try_init(|| check_server(&self.connections)).await?;
        check_collection(&self.connections, &self.connections.names.pointer()).await?;
        self.read_pointer().await?;
        Settings::read(&self.connections).await
    }

    async fn open_tape(
        &self,
        incarnation: u64,
        creates: bool,
    ) -> Result<Arc<dyn Tape>, StoreError> {
        let settings = self.prepare().await?;
        let connections = self.connections.clone();
        let name = connections.names.tape(incarnation).into();
        let collection = Collection { connections, name };
        check_collection(&self.connections, &collection.name).await?;
        // Batches without a floor were written after the collection was dropped, and are no tape.
        if creates && collection.last().await?.is_none() {
            collection.create().await?;
        }
        collection.floor(None).await?;
        Ok(Arc::new(MongoTape::new(collection, settings.guarantees())))
    }

    /// The UUID of a tape's collection. All members of a replica set have the same one, and `mongorestore` makes a new
    /// one.
    async fn tape_uuid(&self, incarnation: u64) -> Result<String, StoreError> {
        let name = self.connections.names.tape(incarnation);
        let Some(collection) = self.connections.describe(&name).await? else {
            return Err(StoreError::Missing(format!("{self} lack {name}")));
        };
        let uuid = collection.get_document("info").ok().and_then(|info| info.get("uuid"));
        let Some(Bson::Binary(uuid)) = uuid else { return Err(self.connections.foreign()) };
        let uuid = <[u8; 16]>::try_from(&*uuid.bytes).map_err(|_| self.connections.foreign())?;
        Ok(format!("{:032x}", u128::from_be_bytes(uuid)))
    }
}

impl Store for MongoStore {
    fn pointer(&self) -> BoxFuture<'_, Result<Option<Pointer>, StoreError>> {
        Box::pin(self.read_pointer())
    }

    fn swap_pointer(&self, revision: u64, value: Bytes) -> BoxFuture<'_, Result<bool, StoreError>> {
        Box::pin(async move {
            self.prepare().await?;
            let name = self.connections.names.pointer();
            let next = doc! {
                "_id": POINTER, "format": int(FORMAT), "revision": int(revision.saturating_add(1)),
                "value": binary(&value),
            };
            let swap = match revision {
                0 => doc! { "insert": name, "documents": [next] },
                _ => {
                    let filter = doc! { "_id": POINTER, "revision": int(revision) };
                    doc! { "update": name, "updates": [{ "q": filter, "u": next }] }
                }
            };
            Ok(self.connections.write(swap).await? == 1)
        })
    }

    fn create(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>> {
        Box::pin(self.open_tape(incarnation, true))
    }

    fn open(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>> {
        Box::pin(self.open_tape(incarnation, false))
    }

    fn fingerprint(&self, incarnation: u64) -> BoxFuture<'_, Result<Option<String>, StoreError>> {
        Box::pin(async move { self.tape_uuid(incarnation).await.map(Some) })
    }
}

impl fmt::Display for MongoStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Connections { names, server, .. } = &*self.connections;
        write!(f, "the namespace {}* of MongoDB at {}", names.prefix, server.location)
    }
}

catga_host::format_as!(Debug for MongoStore, |store| "MongoStore({store})");

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_tape::adapter::check_format;
use catga_tape::{Pointer, Store, StoreError, Tape};
use redis::cmd;

use super::connections::{Connections, script};
use super::error::not_a_journal;
use super::names::Names;
use super::settings::Settings;
use super::tape::RedisTape;
use crate::server::Server;

/// The version of the keys. The records have a version of their own.
const FORMAT: u64 = 1;

const READ: &str = "#!lua flags=allow-oom
    return redis.call('HGETALL', KEYS[1])";

/// Takes the expected revision, the next one, the value and the format.
const SWAP: &str = "#!lua
    if (redis.call('HGET', KEYS[1], 'revision') or '0') ~= ARGV[1] then return 0 end
    redis.call('HSET', KEYS[1], 'revision', ARGV[2], 'value', ARGV[3], 'format', ARGV[4])
    return 1";

/// A stream stays when its last entry is trimmed. The id 0-1 is below all places.
const CREATE: &str = "#!lua flags=allow-oom
    if redis.call('EXISTS', KEYS[1]) == 1 then return '' end
    return redis.call('XADD', KEYS[1], 'MAXLEN', 0, '0-1', 'bytes', '')";

/// What `PTTL` answers for a key that does not exist, and for one that does not expire.
const NO_KEY: i64 = -2;
const NO_EXPIRY: i64 = -1;

/// The keys of one application.
pub(crate) struct RedisStore {
    connections: Arc<Connections>,
}

impl RedisStore {
    /// # Errors
    /// When `app` is not a valid name.
    pub(crate) fn new(server: Server, app: &str) -> Result<Self, StoreError> {
        Ok(Self { connections: Connections::new(server, Names::new(app)?) })
    }

    /// Reads the pointer, and checks the format.
    async fn read_pointer(&self) -> Result<Option<Pointer>, StoreError> {
        let Connections { names, server, .. } = &*self.connections;
        let read = self.connections.run(script(READ, &names.pointer()));
        let mut fields: HashMap<Vec<u8>, Vec<u8>> = read.await?;
        if fields.is_empty() {
            return Ok(None);
        }
        let foreign = || not_a_journal(&server.location, names);
        let number = |name: &[u8]| str::from_utf8(fields.get(name)?).ok()?.parse::<u64>().ok();
        let format = number(b"format").ok_or_else(foreign)?;
        check_format(self, format, FORMAT)?;
        let revision = number(b"revision").ok_or_else(foreign)?;
        let value = fields.remove(&b"value"[..]).ok_or_else(foreign)?;
        Ok(Some(Pointer { revision, value: value.into() }))
    }

    /// Checks that the server and the existing keys can hold a journal.
    async fn prepare(&self) -> Result<Settings, StoreError> {
        self.read_pointer().await?;
        self.exists(&self.connections.names.pointer()).await?;
        Settings::read(&self.connections).await
    }

    /// # Errors
    /// When `key` expires.
    async fn exists(&self, key: &str) -> Result<bool, StoreError> {
        match self.connections.run(cmd("PTTL").arg(key).take()).await? {
            NO_KEY => Ok(false),
            NO_EXPIRY => Ok(true),
            _ => Err(StoreError::Unusable(format!(
                "the key {key} at {} expires, and the journal with it: run `PERSIST {key}`",
                self.connections.server.location
            ))),
        }
    }

    async fn open_tape(
        &self,
        key: String,
        settings: Settings,
    ) -> Result<Arc<dyn Tape>, StoreError> {
        let location = &self.connections.server.location;
        if !self.exists(&key).await? {
            return Err(StoreError::Missing(format!("Redis at {location} has no stream {key}")));
        }
        let tape = RedisTape::new(self.connections.clone(), key, settings.guarantees());
        // Fails for a key of another type.
        tape.ends().await?;
        if !self.connections.holds_journal.swap(true, Ordering::Relaxed) {
            settings.warn_of_replicas(location);
        }
        Ok(Arc::new(tape))
    }
}

impl Store for RedisStore {
    fn pointer(&self) -> BoxFuture<'_, Result<Option<Pointer>, StoreError>> {
        Box::pin(self.read_pointer())
    }

    fn swap_pointer(&self, revision: u64, value: Bytes) -> BoxFuture<'_, Result<bool, StoreError>> {
        Box::pin(async move {
            self.prepare().await?;
            let mut swap = script(SWAP, &self.connections.names.pointer());
            swap.arg(revision).arg(revision.wrapping_add(1)).arg(&*value).arg(FORMAT);
            Ok(self.connections.run(swap).await?)
        })
    }

    fn create(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>> {
        Box::pin(async move {
            let settings = self.prepare().await?;
            let key = self.connections.names.tape(incarnation);
            self.connections.run::<()>(script(CREATE, &key)).await?;
            self.open_tape(key, settings).await
        })
    }

    fn open(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>> {
        Box::pin(async move {
            let settings = self.prepare().await?;
            self.open_tape(self.connections.names.tape(incarnation), settings).await
        })
    }
}

impl fmt::Display for RedisStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Connections { names, server, .. } = &*self.connections;
        write!(f, "the key space {}* of Redis at {}", names.prefix, server.location)
    }
}

catga_host::format_as!(Debug for RedisStore, |store| "RedisStore({store})");

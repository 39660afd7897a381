use std::fmt;
use std::sync::Arc;

use catga_config::SETTINGS;
use catga_host::{Environment, VariableError};
use catga_tape::{Store, StoreError};

use crate::location::Location;
use crate::log::store::RedisStore;
use crate::server::Server;

/// A Redis or Valkey server for the journal.
///
/// It should run with `appendonly yes` and `appendfsync always`. The whole log is in its memory.
///
/// The journal is in the keys `catga:{APP}:*`. A user needs `~catga:{APP}:* +info +config|get +select +eval +exists
/// +pttl +hget +hgetall +hset +@stream`.
///
/// A `sentinelUser` needs `+sentinel|get-master-addr-by-name +sentinel|master +sentinel|sentinels`. While no sentinel
/// answers, a node keeps its connections but opens no new one. Sentinels usually return IP addresses. If your
/// certificates lack these addresses, set `sslHost=NAME` to the certificates' host name.
///
/// ```
/// use catga_redis_adapter::Redis;
///
/// let redis = Redis::new("rediss://shop:secret@cache.example.com:6380/2");
/// assert_eq!(format!("{redis:?}"), "Redis(cache.example.com:6380/2)");
/// ```
#[derive(Clone)]
pub struct Redis {
    /// The location, or the reason why the address is invalid.
    location: Result<Arc<Location>, String>,
}

impl Redis {
    /// The server at `address`, which has one of these forms:
    ///
    /// - `host:port`, optionally followed by `,user=NAME,password=TEXT,ssl=true,defaultDatabase=2`
    /// - `redis://user:password@host:port/2`
    /// - `rediss://…` for TLS. The CAs of the system are trusted, unless `?cacert=FILE` names others.
    ///   `cert=FILE&key=FILE` adds a client certificate.
    /// - `sentinel1,sentinel2,serviceName=NAME` or `redis+sentinel://:password@sentinel1,sentinel2/NAME` for the primary
    ///   that these sentinels name. They may have their own `sentinelUser`, `sentinelPassword` and `sentinelSsl`.
    ///
    /// If the address is invalid, the node does not start and says why.
    pub fn new(address: impl AsRef<str>) -> Self {
        Self { location: Location::parse(address.as_ref()).map(Arc::new) }
    }

    /// The server whose address is `Redis__Connection` in the `variables` of a `Config`, by default `localhost:6379`.
    ///
    /// # Errors
    /// When the variable is in quotes. The error does not contain it.
    pub fn from_variables(variables: &Environment) -> Result<Self, VariableError> {
        SETTINGS.redis.read(variables).connection.or_built_in().map(Self::new)
    }

    /// The store of the application `app`, which is the keys `catga:{APP}:*`. It connects when it is used.
    ///
    /// # Errors
    /// When the address, a certificate or the name is invalid.
    pub fn store(&self, app: &str) -> Result<Arc<dyn Store>, StoreError> {
        let server = Server::new(self.location.clone().map_err(StoreError::Unusable)?)?;
        Ok(Arc::new(RedisStore::new(server, app)?))
    }
}

impl From<&str> for Redis {
    fn from(address: &str) -> Self {
        Self::new(address)
    }
}

impl From<String> for Redis {
    fn from(address: String) -> Self {
        Self::new(address)
    }
}

impl fmt::Debug for Redis {
    /// Without the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Ok(location) => write!(f, "Redis({location})"),
            Err(reason) => write!(f, "Redis({reason})"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_may_be_in_the_environment() {
        let from = |text: &str| {
            Redis::from_variables(&Environment::from_iter([("Redis__Connection", text)]))
        };
        assert_eq!(format!("{:?}", from(" cache:7000\r\n")), "Ok(Redis(cache:7000))");
        assert_eq!(format!("{:?}", from(" ")), "Ok(Redis(localhost:6379))");
        let quoted = from("'redis://:secret@cache'").expect_err("no shell reads it");
        assert!(!quoted.to_string().contains("secret"), "{quoted}");
    }
}

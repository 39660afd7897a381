use std::fmt;
use std::sync::Arc;

use catga_config::SETTINGS;
use catga_host::{Environment, VariableError};
use catga_tape::{Store, StoreError};

use crate::location::Location;
use crate::log::store::MongoStore;
use crate::server::Server;

/// A replica set of MongoDB for the journal. One member is enough, and three survive a failover.
///
/// The journal is in the collections `catga_APP.*`, and needs MongoDB 5.0 or later. Compression and `mongos` are not
/// supported. The tests run on 8.3, and not on Atlas.
///
/// - A user needs `readWrite`. Without `clusterMonitor`, a node cannot check the durability, and does not serve.
/// - A failover loses no command. But commands wait or fail for `electionTimeoutMillis` (10 s), and about three times
///   as long if the primary hangs. Lower that setting, or let clients retry with the same key.
/// - An arbiter stores nothing, so a set with an arbiter stops writing when it loses another member.
/// - The driver adds a second crypto provider to rustls. Install a default provider before your own code calls
///   `ClientConfig::builder()` or `ServerConfig::builder()`, or that call panics. A connection to NATS installs ring,
///   unless there is a default.
/// - The driver checks the server's certificate. A self-signed one needs `basicConstraints=CA:FALSE` and a
///   `subjectAltName`. A file that is not plain PEM needs a temporary directory or `/dev/shm`.
///
/// ```
/// use catga_mongodb::Mongo;
///
/// let mongo = Mongo::new("mongodb://shop:secret@db1,db2:27018/orders?replicaSet=rs0&tls=true");
/// assert_eq!(format!("{mongo:?}"), "Mongo(db1:27017,db2:27018/orders)");
/// ```
#[derive(Clone)]
pub struct Mongo {
    /// The location, or the reason why the URL is invalid.
    location: Result<Arc<Location>, String>,
}

impl Mongo {
    /// The replica set at `url`, such as `mongodb://user:password@host1,host2,host3/database?replicaSet=rs0`.
    ///
    /// - The database is `catga`, unless the URL names one.
    /// - `tls=true` trusts Mozilla's CAs, unless `tlsCAFile=FILE` names others. `tlsCertificateKeyFile=FILE` adds a
    ///   client certificate.
    /// - `mongodb+srv://` needs the feature `mongodb-srv` of `catga`.
    ///
    /// If the URL is invalid, or asks for weaker writes or reads than the journal needs, the node does not start and
    /// says why.
    pub fn new(url: impl AsRef<str>) -> Self {
        Self { location: Location::parse(url.as_ref()).map(Arc::new) }
    }

    /// The replica set whose URL is `Mongo__Connection` in the `variables` of a `Config`, by default
    /// `mongodb://localhost:27017`.
    ///
    /// # Errors
    /// When the variable is in quotes. The error does not contain it.
    pub fn from_variables(variables: &Environment) -> Result<Self, VariableError> {
        SETTINGS.mongo.read(variables).connection.or_built_in().map(Self::new)
    }

    /// The store of the application `app`, which is the collections `catga_APP.*`. It connects when it is used.
    ///
    /// # Errors
    /// When the URL or the name is invalid.
    pub fn store(&self, app: &str) -> Result<Arc<dyn Store>, StoreError> {
        let server = Server::new(self.location.clone().map_err(StoreError::Unusable)?)?;
        Ok(Arc::new(MongoStore::new(server, app)?))
    }
}

impl From<&str> for Mongo {
    fn from(url: &str) -> Self {
        Self::new(url)
    }
}

impl From<String> for Mongo {
    fn from(url: String) -> Self {
        Self::new(url)
    }
}

impl fmt::Debug for Mongo {
    /// Without the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Ok(location) => write!(f, "Mongo({location})"),
            Err(reason) => write!(f, "Mongo({reason})"),
        }
    }
}

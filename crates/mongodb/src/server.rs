use std::sync::Arc;
use std::time::Duration;

use catga_host::IoThread;
use catga_tape::StoreError;
use mongodb::error::ErrorKind;
use mongodb::options::{ClientOptions, Tls};
use mongodb::{Client, Database};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::location::Location;
use crate::topology::{Topology, reason};

/// How long a command waits for a primary, a connection and its answer together.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest wait for a primary. It ends first, since only then the command is known not to have been sent.
const SELECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a client that finds no primary is kept at least.
const CLIENT_AGE_MIN: Duration = Duration::from_secs(10);

/// A replica set, and the thread on which the driver runs. The callers' threads have no I/O.
pub(crate) struct Server {
    pub(crate) location: Arc<Location>,
    pub(crate) topology: Arc<Topology>,
    /// With the time at which its client was made.
    database: Mutex<Option<(Database, Instant)>>,
    pub(crate) thread: IoThread,
}

impl Server {
    /// Starts the thread.
    ///
    /// # Errors
    /// When the machine has no thread left.
    pub(crate) fn new(location: Arc<Location>) -> Result<Self, StoreError> {
        let thread = IoThread::start("mongodb", 1).map_err(|error| {
            StoreError::Unavailable(format!("cannot start a thread for MongoDB: {error}"))
        })?;
        Ok(Self { location, topology: Arc::default(), database: Mutex::default(), thread })
    }

    /// Returns the database. The first call starts the driver. It must be polled on the thread of the server.
    ///
    /// # Errors
    /// When the name of `mongodb+srv://` is not found, or a certificate cannot be used.
    pub(crate) async fn database(&self) -> Result<Database, StoreError> {
        let mut database = self.database.lock().await;
        if let Some((database, _)) = &*database {
            return Ok(database.clone());
        }
        let started = Box::pin(self.start()).await;
        *database = started.as_ref().ok().map(|database| (database.clone(), Instant::now()));
        started.map_err(|error| {
            let location = &self.location;
let why = reason(&error);
            match *error.kind {
                ErrorKind::DnsResolve { .. } => StoreError::Unavailable(format!(
                    "cannot find MongoDB at {location} ({why}): check the name in Mongo__Connection"
                )),
                ErrorKind::Io(_) | ErrorKind::InvalidTlsConfig { .. } => StoreError::Unusable(format!(
                    "TLS to MongoDB at {location}: {why}: check the files `tlsCAFile` and `tlsCertificateKeyFile` in \
                     Mongo__Connection"
                )),
                _ => StoreError::Unusable(format!("the URL of MongoDB is invalid: {why}")),
            }
        })
    }

    /// Replaces a client that finds no primary or is refused, since that may last. The driver never asks a server again
    /// that has once run without its replica set, never accepts the primary of a set that was initiated anew, and does not
    /// log in again on a connection that the server has logged out.
    pub(crate) async fn renew_client(&self) {
        let mut database = self.database.lock().await;
        if let Some(former) = database.take_if(|(_, since)| since.elapsed() >= CLIENT_AGE_MIN) {
            self.topology.ignore_client();
            drop(former);
        }
    }

    async fn start(&self) -> mongodb::error::Result<Database> {
        let mut options = ClientOptions::parse(self.location.url.clone()).await?;
        // The log decides what to repeat: an error of a second attempt would hide that the first one may have counted.
        options.retry_writes = Some(false);
        options.retry_reads = Some(false);
        let selection = options.server_selection_timeout.filter(|timeout| !timeout.is_zero());
        let selection = selection.unwrap_or(SELECTION_TIMEOUT);
        options.server_selection_timeout = Some(selection.min(SELECTION_TIMEOUT));
        options.connect_timeout.get_or_insert(ANSWER_TIMEOUT);
        options.app_name.get_or_insert_with(|| "catga".to_owned());
        // The URL may name only members that are gone.
        if let Some(set) = self.topology.last_set()
            && options.direct_connection != Some(true)
        {
            let mut others = set.members;
            others.retain(|member| !options.hosts.contains(member));
            options.hosts.extend(others);
            options.repl_set_name.get_or_insert(set.name);
        }
        options.sdam_event_handler = Some(self.topology.handler());
        let _copies = match &mut options.tls {
            Some(Tls::Enabled(files)) => {
                crate::tls::prepare(files).map_err(std::io::Error::other)?
            }
            _ => Vec::new(),
        };
        Ok(Client::with_options(options)?.database(self.location.database()))
    }
}

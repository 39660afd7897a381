use std::path::PathBuf;
use std::sync::Arc;

use catga_config::{JournalKind, SETTINGS, Settings};
use catga_host::{Environment, VariableError};
use catga_nats_adapter::NatsOptions;

#[cfg(feature = "mongodb")]
use crate::Mongo;
#[cfg(feature = "postgres")]
use crate::Postgres;
#[cfg(feature = "redis")]
use crate::Redis;

/// The NATS servers that connect the nodes of an application, and the store of its journal: JetStream by default.
///
/// ```
/// use catga::Nats;
///
/// let nats = Nats::new("tls://nats1:4222,tls://nats2:4222").user("app", "secret").app("orders");
/// ```
#[derive(Clone, Debug)]
pub struct Nats {
    pub(super) options: NatsOptions,
    pub(super) journal: JournalStore,
    /// The other stores that the variables name. None of them may hold a journal of the application.
    pub(super) unused: Vec<JournalStore>,
    pub(super) trusts_network: bool,
    #[cfg(feature = "http")]
    pub(super) opens_port: bool,
    pub(super) application: Option<String>,
    pub(super) settings: Arc<Settings>,
}

/// The store of the journal for nodes on NATS; see [`Nats::journal`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum JournalStore {
    /// In a stream on the same NATS servers.
    JetStream,
    /// In a stream of Redis or Valkey.
    #[cfg(feature = "redis")]
    Redis(Redis),
    /// In a table of PostgreSQL.
    #[cfg(feature = "postgres")]
    Postgres(Postgres),
    /// In a collection of MongoDB.
    #[cfg(feature = "mongodb")]
    Mongo(Mongo),
}

impl Nats {
    /// Uses the servers at `urls`, which are separated by commas. No `Nats__…` variable is read.
    pub fn new(urls: impl AsRef<str>) -> Self {
        Self::with(NatsOptions::new(urls), Arc::new(SETTINGS.read(&Environment::of_process())))
    }

    fn with(options: NatsOptions, settings: Arc<Settings>) -> Self {
        Self {
            options,
            journal: JournalStore::JetStream,
            unused: Vec::new(),
            trusts_network: false,
            #[cfg(feature = "http")]
            opens_port: false,
            application: None,
            settings,
        }
    }

    /// Reads the section `nats`, such as `Nats__Url` (`nats://localhost:4222`), from the `variables` of a `Config`.
    /// `Journal__In` chooses the store: `jetstream` (the default), `redis` at `Redis__Connection`, `postgres` at
    /// `Postgres__Connection`, or `mongodb` at `Mongo__Connection`.
    ///
    /// # Errors
    /// When a variable is invalid, or chooses a store whose feature this build lacks.
    pub fn from_variables(variables: &Environment) -> Result<Self, VariableError> {
        Self::from_settings(&Arc::new(SETTINGS.read(variables)), variables)
    }

    /// `variables` has the options of libpq.
    pub(super) fn from_settings(
        settings: &Arc<Settings>,
        variables: &Environment,
    ) -> Result<Self, VariableError> {
        let options = NatsOptions::from_settings(&settings.nats)?;
        let mut nats = Self::with(options, Arc::clone(settings));
        nats.unused = Self::configured_stores(settings, variables)?;
        match settings.journal.r#in.get()? {
            None | Some(JournalKind::JetStream) => Ok(nats),
            #[cfg(feature = "redis")]
            Some(JournalKind::Redis) => {
                Ok(nats.journal(Redis::new(settings.redis.connection.or_built_in()?)))
            }
            #[cfg(not(feature = "redis"))]
            Some(JournalKind::Redis) => Err(settings
                .journal
                .r#in
                .error("this program was built without the feature `redis` of `catga`")),
            #[cfg(feature = "postgres")]
            Some(JournalKind::Postgres) => {
                Ok(nats.journal(super::required_postgres(settings, variables)?))
            }
            #[cfg(not(feature = "postgres"))]
            Some(JournalKind::Postgres) => Err(settings
                .journal
                .r#in
                .error("this program was built without the feature `postgres` of `catga`")),
            #[cfg(feature = "mongodb")]
            Some(JournalKind::Mongo) => {
                Ok(nats.journal(Mongo::new(settings.mongo.connection.or_built_in()?)))
            }
            #[cfg(not(feature = "mongodb"))]
            Some(JournalKind::Mongo) => Err(settings
                .journal
                .r#in
                .error("this program was built without the feature `mongodb` of `catga`")),
        }
    }

    /// The stores for which `settings` have a connection.
    #[cfg_attr(
        not(feature = "postgres"),
        allow(unused_variables, reason = "only PostgreSQL reads them")
    )]
    pub(super) fn configured_stores(
        settings: &Settings,
        variables: &Environment,
    ) -> Result<Vec<JournalStore>, VariableError> {
        let stores: [Result<Option<JournalStore>, VariableError>; _] = [
            #[cfg(feature = "redis")]
            settings.redis.connection.get().map(|url| url.map(|url| Redis::new(url).into())),
            #[cfg(feature = "postgres")]
            Postgres::from_settings(&settings.postgres, variables)
                .map(|postgres| postgres.map(Into::into)),
            #[cfg(feature = "mongodb")]
            settings.mongo.connection.get().map(|url| url.map(|url| Mongo::new(url).into())),
        ];
        stores.into_iter().filter_map(Result::transpose).collect()
    }

    /// Stores the journal in `store`: a `Redis`, a `Postgres` or a `Mongo`. The NATS servers then need no JetStream.
    #[must_use]
    pub fn journal(mut self, store: impl Into<JournalStore>) -> Self {
        let former = std::mem::replace(&mut self.journal, store.into());
        // Stores of the selected kind are never unused: a different address may be an alias of the same server.
        let kind = std::mem::discriminant;
        if !self.unused.iter().any(|unused| kind(unused) == kind(&former)) {
            self.unused.push(former);
        }
        self.unused.retain(|unused| kind(unused) != kind(&self.journal));
        self
    }

    /// Names the application; see [`Servers::app`](crate::Servers::app).
    #[must_use]
    pub fn app(mut self, name: impl Into<String>) -> Self {
        self.application = Some(name.into());
        self
    }

    /// Logs in with a user and a password.
    #[must_use]
    pub fn user(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        Self { options: self.options.user(user, password), ..self }
    }

    /// Logs in with a token.
    #[must_use]
    pub fn token(self, token: impl Into<String>) -> Self {
        Self { options: self.options.token(token), ..self }
    }

    /// Logs in with a file of NATS credentials, which has a JWT and its key.
    #[must_use]
    pub fn credentials_file(self, path: impl Into<PathBuf>) -> Self {
        Self { options: self.options.credentials_file(path), ..self }
    }

    /// Requires TLS, and trusts the certificate authorities in this PEM file.
    #[must_use]
    pub fn tls_ca(self, path: impl Into<PathBuf>) -> Self {
        Self { options: self.options.tls_ca(path), ..self }
    }

    /// Authenticates with the certificate and the key in these PEM files.
    #[must_use]
    pub fn tls_identity(self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self { options: self.options.tls_identity(certificate, key), ..self }
    }

    /// Sets the number of replicas of a new stream: by default 3, and 1 on a single server.
    #[must_use]
    pub fn replicas(self, replicas: usize) -> Self {
        Self { options: self.options.replicas(replicas), ..self }
    }

    /// Limits the size of a new journal's stream, as some accounts require. Commands fail once it is full.
    ///
    /// ```
    /// let nats = catga::Nats::new("nats://localhost:4222").max_bytes(10 << 30);
    /// ```
    #[must_use]
    pub fn max_bytes(self, bytes: u64) -> Self {
        Self { options: self.options.max_bytes(bytes), ..self }
    }

    /// Sets the URLs of the servers' monitoring ports, such as `http://nats1:8222`. Only these ports report whether
    /// the servers sync each write, so without them the status reports a weaker durability guarantee.
    #[must_use]
    pub fn monitor(self, urls: impl AsRef<str>) -> Self {
        Self { options: self.options.monitor(urls), ..self }
    }

    /// Permits servers on other machines without any credentials. Each client of these servers can then read and write
    /// the journal, and send commands as any caller.
    #[must_use]
    pub fn trust_network(self) -> Self {
        Self { trusts_network: true, ..self }
    }
}

impl From<&str> for Nats {
    fn from(urls: &str) -> Self {
        Self::new(urls)
    }
}

impl From<String> for Nats {
    fn from(urls: String) -> Self {
        Self::new(urls)
    }
}

impl From<&String> for Nats {
    fn from(urls: &String) -> Self {
        Self::new(urls)
    }
}

#[cfg(feature = "redis")]
impl From<Redis> for JournalStore {
    fn from(redis: Redis) -> Self {
        Self::Redis(redis)
    }
}

#[cfg(feature = "postgres")]
impl From<Postgres> for JournalStore {
    fn from(postgres: Postgres) -> Self {
        Self::Postgres(postgres)
    }
}

#[cfg(feature = "mongodb")]
impl From<Mongo> for JournalStore {
    fn from(mongo: Mongo) -> Self {
        Self::Mongo(mongo)
    }
}

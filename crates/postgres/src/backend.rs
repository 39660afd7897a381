use std::fmt;
use std::sync::{Arc, Weak};

use catga_config::{PostgresSettings, SETTINGS};
use catga_host::{Environment, VariableError};
use catga_tape::{Store, StoreError};
use catga_vocabulary::{TableBackend, TableError, TableFuture, TablePlace, TableStore};
use parking_lot::Mutex;

use crate::location::{Location, names_server};
use crate::log::registry::Registry;
use crate::server::Server;
use crate::tables::readers::Readers;
use crate::tables::store::PostgresTableStore;
use crate::tables::stored_places;
use crate::{PostgresCommands, log};

/// The environment variable with the URL.
const VARIABLE: &str = "DATABASE_URL";

/// A PostgreSQL database, for tables that all nodes share, for the journal, or as the source of an inbox.
///
/// The table `sales` has a schema of its own, `sales_VERSION_INCARNATION`. Each transaction has that first in its
/// `search_path`, so that statements need not name it. Other programs read the version in use in `current_sales`.
///
/// ```
/// use catga_postgres::Postgres;
///
/// let tables = Postgres::new("postgres://shop:secret@db.example.com/shop?sslmode=require");
/// assert_eq!(format!("{tables:?}"), "Postgres(db.example.com:5432/shop)");
/// ```
///
/// # The SQL of tables
/// - `insert or replace` exists only in SQLite. In `on conflict … do update`, name the table before the old value:
///   `sales.cents + excluded.cents`.
/// - A text value can be a date, a `numeric`, JSON or an enum. Where PostgreSQL cannot infer the type, write it:
///   `$1::bigint`. A text with a NUL character makes a dead letter.
/// - A list becomes an array where the statement expects one, and otherwise JSON.
/// - In a result, a `numeric` such as a `sum` is an integer if it is whole, and otherwise the nearest `f64`. JSON and
///   dates are texts, times have milliseconds, and an array is a list. Cast other types: `duration::text`.
///
/// # Schemas
/// The schema of a former version is removed a week after its last use, unless an object outside it depends on it.
/// Without a data directory, a table is removed a day after its last use. After a restore, drop the schemas of the
/// former incarnation by hand.
///
/// Grant reporting tools `usage` on the table's own schema, and `select` on its tables. The next version inherits these
/// grants, except on single columns and on tables with row security. The views in `current_sales` switch to a version
/// once it has caught up, and `current_sales.catga_current` names it. After a restore, they switch a minute after the
/// former journal stops. If both journals ran at once, run `delete from current_sales.catga_current` to switch.
///
/// To notice corrupt rows, enable the data checksums of the server. A failover to an asynchronous standby may lose rows
/// whose events are forgotten.
#[derive(Clone)]
pub struct Postgres {
    /// The location, or the reason why the URL is invalid.
    pub(crate) location: Result<Arc<Location>, String>,
    /// The connections for queries, which all tables share. None before the first table is opened.
    readers: Arc<Mutex<Option<Arc<Readers>>>>,
    /// The I/O threads of the journal and of inboxes. They are separate from those of the tables, which may be busy
    /// with large results.
    log_server: Arc<Mutex<Weak<Server>>>,
}

impl Postgres {
    /// The schema `catga`, with the functions `send`, `once` and `undo`, as `catga sql` prints it. It can be applied
    /// again, and keeps all rows. If that adds an index, it waits for open transactions that have sent, and blocks new
    /// senders meanwhile.
    ///
    /// The key of `once` and `undo` is a text or a UUID. Both wait for an open transaction with the same key. At
    /// `repeatable read` and `serializable` they may then fail, which a retry resolves.
    pub const COMMANDS_SQL: &str = catga_broker::POSTGRES_COMMANDS_SQL;

    /// The database at `url`, which is a connection string as psql takes it: `postgres://user:password@host/database`,
    /// or `host=db dbname=shop user=app`.
    ///
    /// What it lacks comes from its service file, from variables such as `PGPASSWORD` and `PGSSLMODE`, and from the
    /// password file. If it is invalid or needs something that is not supported, the node does not start and says why.
    pub fn new(url: impl AsRef<str>) -> Self {
        Self::at(url.as_ref(), &Environment::of_process())
    }

    fn at(url: &str, variables: &Environment) -> Self {
        let location = Location::parse(url, variables).map(Arc::new);
        Self { location, readers: Arc::default(), log_server: Arc::default() }
    }

    /// The database whose URL is `DATABASE_URL` in the `variables` of a `Config` or, without that,
    /// `Postgres__Connection`. Without both, `PGHOST`, `PGHOSTADDR` or `PGSERVICE` may name it.
    ///
    /// # Errors
    /// When no variable names it, or the URL is blank or in quotes. The error does not contain it.
    pub fn from_variables(variables: &Environment) -> Result<Self, VariableError> {
        if let Some(url) = variables.secret(VARIABLE)? {
            return Ok(Self::at(&url, variables));
        }
        let of_libpq = || names_server(variables).then(|| Self::at("", variables));
        let configured = Self::from_settings(&SETTINGS.postgres.read(variables), variables)?;
        configured.or_else(of_libpq).ok_or(VariableError {
            name: VARIABLE,
            value: String::new(),
            expected: "set it to the URL of a PostgreSQL database, such as \
                       postgres://user:password@host/database",
        })
    }

    /// The database that `settings` name, completed by libpq's `variables`.
    #[doc(hidden)]
    pub fn from_settings(
        settings: &PostgresSettings,
        variables: &Environment,
    ) -> Result<Option<Self>, VariableError> {
        Ok(settings.connection.get()?.map(|url| Self::at(&url, variables)))
    }

    /// The commands that transactions of this database send with `catga.send`, as the source of an inbox. The database
    /// needs [`COMMANDS_SQL`](Self::COMMANDS_SQL), and the journal may be anywhere.
    /// [`PostgresCommands`] has the arguments of `catga.send`.
    pub fn commands(&self) -> PostgresCommands {
        PostgresCommands { database: self.clone(), is_default: true, cleans_steps: false }
    }

    /// The store of the application `app`, which is the schema `catga_APP`. It connects when it is used.
    ///
    /// # Errors
    /// When the URL, a certificate or the name is invalid.
    pub fn store(&self, app: &str) -> Result<Arc<dyn Store>, StoreError> {
        Ok(Arc::new(log::store::PostgresStore::new(self.log_server()?, app)?))
    }

    /// The registry of the processes of the application `app`, in the schema of its [store](Self::store).
    ///
    /// # Errors
    /// As for [`store`](Self::store).
    pub fn registry(&self, app: &str) -> Result<Registry, StoreError> {
        Registry::new(self.log_server()?, app)
    }

    fn readers(&self) -> Result<Arc<Readers>, TableError> {
        let mut readers = self.readers.lock();
        if let Some(readers) = &*readers {
            return Ok(readers.clone());
        }
        Ok(readers.insert(Arc::new(Readers::new(self.new_server()?))).clone())
    }

    pub(crate) fn log_server(&self) -> Result<Arc<Server>, StoreError> {
        let mut shared = self.log_server.lock();
        if let Some(server) = shared.upgrade() {
            return Ok(server);
        }
        let server = self.new_server().map_err(|error| match error {
            TableError::Settings(why) => StoreError::Unusable(why),
            error => StoreError::Unavailable(error.to_string()),
        })?;
        *shared = Arc::downgrade(&server);
        Ok(server)
    }

    fn new_server(&self) -> Result<Arc<Server>, TableError> {
        Ok(Arc::new(Server::new(self.location.clone().map_err(TableError::Settings)?)?))
    }
}

impl From<&str> for Postgres {
    fn from(url: &str) -> Self {
        Self::new(url)
    }
}

impl From<String> for Postgres {
    fn from(url: String) -> Self {
        Self::new(url)
    }
}

impl TableBackend for Postgres {
    fn open(&self, place: TablePlace) -> TableFuture<'_, Result<Arc<dyn TableStore>, TableError>> {
        Box::pin(async move {
            let store = PostgresTableStore::open(self.readers()?, &place).await?;
            Ok(store as Arc<dyn TableStore>)
        })
    }

    fn stored<'a>(
        &'a self,
        place: &'a TablePlace,
    ) -> TableFuture<'a, Result<Vec<TablePlace>, TableError>> {
        Box::pin(async move {
            let readers = self.readers()?;
            let session = readers.server.connect().await?;
            stored_places(&session, place, &readers.server.location).await
        })
    }
}

impl fmt::Debug for Postgres {
    /// Without the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Ok(location) => write!(f, "Postgres({location})"),
            Err(reason) => write!(f, "Postgres({reason})"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_may_be_in_the_environment() {
        let from = |url: &str| Postgres::from_variables(&Environment::from_iter([(VARIABLE, url)]));
        let tables = from(" postgres://u:secret@db/shop\n").expect("a URL");
        assert_eq!(format!("{tables:?}"), "Postgres(db:5432/shop)");
        let quoted = from("'postgres://u:secret@db/shop'").expect_err("no shell reads it");
        assert!(!quoted.to_string().contains("secret"), "{quoted}");
        let missing = Postgres::from_variables(&Environment::from_iter([("OTHER", "")]));
        let missing = missing.expect_err("it is not set").to_string();
        assert!(
            missing.starts_with("the environment variable DATABASE_URL: set it to"),
            "{missing}"
        );
    }
}

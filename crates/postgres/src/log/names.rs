use catga_tape::StoreError;
use catga_tape::adapter::check_app_name;

/// PostgreSQL cuts off names at 63 bytes (`NAMEDATALEN`), of which the prefix takes 6.
const APP_MAX: usize = 57;

/// The names of an application's schema and tables. They have no characters that need escaping.
#[derive(Clone, Debug)]
pub(super) struct Names {
    pub(super) app: String,
    pub(super) schema: String,
}

impl Names {
    /// # Errors
    /// When `app` is not a valid name.
    pub(super) fn new(app: &str) -> Result<Self, StoreError> {
        check_app_name(app, APP_MAX, "a schema of PostgreSQL")?;
        Ok(Self { app: app.to_owned(), schema: format!("catga_{app}") })
    }

    /// The name of the table with the records of `incarnation`, without its schema.
    pub(super) fn tape(incarnation: u64) -> String {
        format!("tape_{incarnation:x}")
    }

    /// The name of `table` in statements.
    pub(super) fn qualified(&self, table: &str) -> String {
        format!("\"{}\".{table}", self.schema)
    }

    /// Statements that create the schema, and `table` with the statements `create`, unless they exist.
    ///
    /// They run in one transaction, under a lock that serializes the nodes. `if not exists` takes no such lock, and
    /// needs the create privilege even for existing objects.
    pub(super) fn create_once(&self, table: &str, create: &str) -> String {
        let schema = &self.schema;
        format!(
            "set transaction isolation level read committed;
             set local synchronous_commit = on;
             select pg_advisory_xact_lock(hashtext('catga log {schema}'));
             do $$ begin
                 if not exists (select from pg_namespace where nspname = '{schema}') then
                     create schema \"{schema}\";
                 end if;
                 if not exists (select from pg_tables where schemaname = '{schema}' and tablename = '{table}') then
                     {create};
                 end if;
             end $$"
        )
    }
}

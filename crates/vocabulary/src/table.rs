//! Read models in SQL, without a database. Folds return statements, queries return rows, and both pass the ports that
//! the adapters for databases implement.

#[cfg(feature = "conformance")]
pub mod conformance;
mod copies;

mod json;
mod paging;
mod params;
mod read;
mod rows;
mod sql;
mod store;
mod value;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use serde::de::DeserializeOwned;

pub use self::copies::TableCopies;
use self::paging::{PageQuery, foreign_cursor};
pub use self::params::SqlParams;
pub use self::read::{ReadRowError, RowSet};
pub use self::rows::{Rows, Statement};
pub use self::sql::{checked_statement, varying_sql};
pub use self::store::{
    Cancelled, TableBackend, TableError, TableFuture, TablePlace, TableQuery, TableStore,
};
pub use self::value::{SqlValue, ToSqlValue};
use crate::{
    CursorCipher, EventVisitor, Fault, FaultCode, FoldError, HashKey, Page, Paged, Quarantined,
    RecordedEvent, TxLink, ViewId, ViewSet,
};

/// A read model in SQL, which need not fit into memory: a fold of the events of all streams into rows.
///
/// `#[table(name = "sales", version = 1, schema = "sales.sql")]` on an impl block implements this. Each method
/// takes an event and returns the [`Rows`] that it changes.
///
/// # Contract
/// 1. A fold depends only on the event. It reads no rows, so that it can be tested without a database, and
///    statements can be sent in batches.
/// 2. [`VERSION`](Self::VERSION) is raised when a fold or the schema changes. All events are then folded into
///    new tables.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a table",
    note = "put `#[table(name = \"…\", version = 1, schema = \"….sql\")]` on the impl block with its event \
            methods"
)]
pub trait TableProjection: 'static {
    /// The name, which is stored.
    const NAME: &'static str;
    /// The version of the folds and the schema.
    const VERSION: u32;
    /// The statements that create the tables and indexes.
    const SCHEMA: &'static str;
    /// The names of the events that it folds.
    const EVENTS: &'static [&'static str];
    /// A hash of the source of the folds, by which a node notices a change without a new version. Zero if unknown.
    const FOLDS_HASH: u64 = 0;
    /// The hash of each fold, by which a node notices a change beside a new fold. Empty if unknown.
    const FOLD_HASHES: &'static [u64] = &[];
    /// The ids, separated by spaces, of the refusals and warnings that a programmer has checked and accepts.
    const ACCEPT: &'static str = "";
    /// False if it is complete without forgotten events, since the last event of a stream replaces the earlier ones.
    /// Otherwise its reads fail once it has missed such an event.
    const NEEDS_FORGOTTEN: bool = true;
    /// The statements of the folds, as far as they are known. A node prepares them at its start.
    const STATEMENTS: &'static [&'static str] = &[];

    /// Returns the statements of `event`.
    ///
    /// # Errors
    /// When the event cannot be decoded. Its effect then becomes a dead letter of the table.
    fn fold(event: &RecordedEvent) -> Result<Rows, FoldError>;

    /// Passes each type of event that it folds to `visitor`. Tools use this to check that a history can be read.
    fn visit_events(visitor: &mut impl EventVisitor) {
        let _ = visitor;
    }
}

/// Read access to a table on this node. Clones are cheap.
///
/// A handler with a `Tx` runs again if an event that the table folds is recorded between its read and its commit.
/// [`Tx::require`](crate::Tx::require) narrows that condition, and [`unguarded`](Self::unguarded) drops it.
///
/// ```
/// # use catga_vocabulary::{Fault, Table, TableProjection};
/// #[derive(serde::Deserialize)]
/// struct Best {
///     sku: String,
///     cents: u64,
/// }
///
/// # async fn demo<Sales: TableProjection>(sales: &Table<Sales>) -> Result<(), Fault> {
/// let best: Vec<Best> = sales
///     .rows("select sku, sum(cents) cents from sales group by sku order by 2 desc limit $1", (10,))
///     .await?;
/// let total: Option<u64> = sales.row("select sum(cents) from sales", ()).await?.flatten();
/// # Ok(())
/// # }
/// ```
pub struct Table<T> {
    reader: Arc<dyn ReadTable>,
    /// True if queries are allowed after the table has stopped.
    is_read_stopped: bool,
    /// True if queries are allowed while the rows lack events.
    is_read_incomplete: bool,
    noted_as: ViewSet,
    /// None if its reads add no condition to a transaction.
    guard: Option<ViewId>,
    link: TxLink,
    projection: PhantomData<fn() -> T>,
}

/// Runs the queries of a [`Table`]. The runtime implements it.
pub trait ReadTable: fmt::Debug + Send + Sync + 'static {
    /// Runs `query`, also after the table has stopped.
    ///
    /// # Errors
    /// When the query is invalid, its result too large, or the node too busy.
    ///
    /// # Cancel safety
    /// Dropping the future ends the query.
    fn query(&self, query: TableQuery) -> TableFuture<'_, Result<RowSet, Fault>>;

    /// As [`query`](Self::query), for a handler with a `Tx`. It also notes the read of `view`.
    ///
    /// # Errors
    /// Also when the table lacks rows, since no condition covers those.
    #[doc(hidden)]
    fn guarded_query(
        &self,
        query: TableQuery,
        view: ViewId,
    ) -> TableFuture<'_, Result<RowSet, Fault>> {
        let _ = view;
        self.query(query)
    }

    /// The cipher of the cursors of pages. The default has no secret, and is for the tests of an adapter.
    ///
    /// # Errors
    /// When the secret of the journal cannot be read.
    #[doc(hidden)]
    fn cursor_cipher(&self) -> TableFuture<'_, Result<CursorCipher, Fault>> {
        Box::pin(std::future::ready(Ok(CursorCipher::new(HashKey([0, 0])))))
    }

    /// Why the table has stopped, if it has.
    fn stopped(&self) -> Option<&Quarantined>;

    /// What the rows are known to lack, such as "the rows of its dead letters".
    fn lacking(&self) -> Option<&'static str> {
        None
    }
}

impl<T: TableProjection> Table<T> {
    /// A table that is read through `reader`.
    pub fn over(reader: Arc<dyn ReadTable>) -> Self {
        let noted_as = ViewSet::default();
        Self {
            reader,
            is_read_stopped: false,
            is_read_incomplete: false,
            noted_as,
            guard: None,
            link: TxLink::NONE,
            projection: PhantomData,
        }
    }

    /// The same table, whose reads are noted under `id`; called by the runtime.
    #[doc(hidden)]
    pub fn noted_as(self, id: ViewId) -> Self {
        Self { noted_as: id.set(), guard: Some(id), ..self }
    }

    /// The same table, whose reads add no condition to a transaction. Use it if the decision stays right whatever
    /// changes meanwhile.
    #[must_use]
    pub fn unguarded(&self) -> Self {
        Self { guard: None, ..self.clone() }
    }

    /// The same table, which can also be read while its rows may be wrong or lack events: those of dead letters, or
    /// those that were forgotten before it was rebuilt. Use it for queries where a partial result is better than none.
    /// A handler with a `Tx` also needs [`unguarded`](Self::unguarded), since no condition covers the missing events.
    #[must_use]
    pub fn even_if_incomplete(&self) -> Self {
        Self { is_read_incomplete: true, ..self.clone() }
    }

    /// The same table, which can be read while it is [incomplete](Self::even_if_incomplete), and also after it has
    /// [stopped](Self::stopped). Its rows then lack the event that stopped it, and all later ones.
    ///
    /// Use it for queries where stale rows are better than none. A handler with a `Tx` also needs
    /// [`unguarded`](Self::unguarded), since no condition covers the missing events.
    ///
    /// ```
    /// # use catga_vocabulary::{Fault, Table, TableProjection};
    /// # async fn demo<Sales: TableProjection>(sales: &Table<Sales>) -> Result<(), Fault> {
    /// let skus: Vec<String> = sales.even_if_stopped().rows("select sku from sales", ()).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn even_if_stopped(&self) -> Self {
        Self { is_read_stopped: true, ..self.even_if_incomplete() }
    }

    /// Returns all rows of a query, each as an `R`.
    ///
    /// `R` is a type whose fields are named as the columns, a tuple, or the value of a single column. `$1` in
    /// `sql` is the first of `params`, which is a tuple. A result has at most 10,000 rows and 16 MiB: use
    /// [`page`](Self::page) for more.
    ///
    /// A field can be a list, a set, a map or a struct if its column is JSON, as from `json_group_array`, `json_agg`
    /// or `json_object`, or an array of PostgreSQL. A `bool` accepts SQLite's 0 and 1. Both also hold within JSON. In
    /// a part with `#[serde(flatten)]`, they hold only for whole columns. There, write `json(…)` around JSON within
    /// JSON, or a flattened `Option` is `None`. A `String` gets a text unchanged, also if that is JSON.
    ///
    /// The rows are at least as new as the position that the caller of the service has seen.
    ///
    /// # Lists and parts
    /// - Over no rows, the aggregates of PostgreSQL return null, which only an `Option` accepts. `array(select tag from
    ///   …)` returns an empty list.
    /// - A column with stored JSON works too. Wrap SQLite's binary JSON in `json(…)`.
    /// - In PostgreSQL's JSON, a `Timestamp` needs a `timestamptz`.
    /// - An `untagged` enum gets a value as the database returns it, so 1 stays a number.
    /// - A map alone stands for the whole row. To read one column as a map, use a tuple: `(BTreeMap<String, u32>,)`.
    /// - If the only column is a JSON object, and no field has its name, it is the whole struct. A struct with a
    ///   flattened part needs a tuple for that.
    ///
    /// With `#[serde(flatten)]`, `tag` or `untagged`, serde hides the types of the fields. Prefer a nested field, which
    /// has none of these limits:
    ///
    /// - Each column that is converted costs about two more reads of each row in memory.
    /// - Within JSON, a `bool` must be `true` or `false`, also for an `untagged` enum that tries a `bool` first. In
    ///   SQLite, write `json(iif(mine, 'true', 'false'))`.
    /// - In PostgreSQL, gather objects with `json_agg`, since an `array_agg` of objects is an error.
    /// - Other errors may not name their column. A flattened `Option` is `None` after them, as always in serde.
    ///
    /// A list can also be a parameter. Write `tag in (select value from json_each($1))` in SQLite, and `tag = any($1)`
    /// in PostgreSQL. Pass a list of structs as the text of its JSON.
    ///
    /// # Errors
    /// When the query is invalid, a row cannot be read as an `R`, the result is too large, or the node is too busy.
    /// When the table is [incomplete](Self::even_if_incomplete) or has [stopped](Self::even_if_stopped), unless it is
    /// read even then.
    ///
    /// # Cancel safety
    /// Dropping the future ends the query.
    pub async fn rows<R: DeserializeOwned>(
        &self,
        sql: &str,
        params: impl SqlParams,
    ) -> Result<Vec<R>, Fault> {
        let query = TableQuery::new(sql, params.into_values());
        self.query(query).await?.read().map_err(|error| self.unreadable(sql, &error))
    }

    /// Returns the first row of a query as an `R`, or none if the query has no row. See [`rows`](Self::rows).
    ///
    /// # Errors
    /// As for [`rows`](Self::rows).
    ///
    /// # Cancel safety
    /// Dropping the future ends the query.
    pub async fn row<R: DeserializeOwned>(
        &self,
        sql: &str,
        params: impl SqlParams,
    ) -> Result<Option<R>, Fault> {
        let query = TableQuery { first: true, ..TableQuery::new(sql, params.into_values()) };
        let rows = self.query(query).await?.read();
        rows.map(|rows| rows.into_iter().next()).map_err(|error| self.unreadable(sql, &error))
    }

    /// Returns one page of the rows of a query, each as an `R`. See [`rows`](Self::rows).
    ///
    /// `sql` ends with an `order by` of columns that it selects, and has no `limit`. Each may have a `collate`. The
    /// last of these columns should be unique. With an SQL index on the columns of the `where` and of the order, a late
    /// page costs as much as an early one.
    ///
    /// ```
    /// # use catga_vocabulary::{Fault, Page, Paged, Table, TableProjection, Timestamp};
    /// #[derive(serde::Deserialize)]
    /// struct Order {
    ///     id: u32,
    ///     at: Timestamp,
    /// }
    ///
    /// # async fn demo<Orders: TableProjection>(orders: &Table<Orders>, page: &Page) -> Result<(), Fault> {
    /// let sql = "select id, at from orders where customer = $1 order by at desc, id desc";
    /// let newest: Paged<Order> = orders.page(sql, ("ann",), page).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The reply has a `next` exactly if more rows follow. That cursor has the sort values of the last row, so it works
    /// on any node, and inserts and deletes do not shift the next page. It is encrypted. A page ends
    /// early rather than exceed 16 MiB, separate rows with equal sort values, or have a very long cursor.
    ///
    /// # The order
    /// A sort column may have `desc`, `nulls first` or `nulls last`. By default, null is first in SQLite and last in
    /// PostgreSQL. To order by an expression, select it under a name.
    ///
    /// A page is fast if an SQL index has the columns that the `where` compares with `=`, followed by those of the
    /// order. If the order mixes directions or has a `collate`, so must the index. Gather a list in a subquery of the
    /// selected columns: with `group by`, the database may read all remaining rows for each page.
    ///
    /// # Cursors
    /// A cursor belongs to the journal, the version of the table, the text of the query from its `from` on, and the
    /// parameters. A client can neither read nor change its sort values, but its length tells theirs to 32 bytes.
    ///
    /// A cursor has two characters for each byte of these values. If they exceed about 450 bytes, the page ends at an
    /// earlier row with shorter values, if it has one. The server refuses a URL of 64 KiB, and nginx by default one of
    /// 8 KiB. So sort a long text by its beginning: select `substr(name, 1, 100) as sorted`.
    ///
    /// A single row of more than 16 MiB fails with `answer-too-large`.
    ///
    /// # Errors
    /// An [invalid message](Fault::invalid) if `page.after` is no cursor of this query with these `params`; only times
    /// may differ. An internal fault if `sql` has no such order, or more rows than `page.limit` have equal sort values.
    /// Otherwise as for [`rows`](Self::rows).
    ///
    /// # Cancel safety
    /// Dropping the future ends the query.
    pub async fn page<R: DeserializeOwned>(
        &self,
        sql: &str,
        params: impl SqlParams,
        page: &Page,
    ) -> Result<Paged<R>, Fault> {
        let cipher = self.reader.cursor_cipher().await?;
        let query = PageQuery::new(T::NAME, T::VERSION, sql, params.into_values(), page, cipher)?;
        let mut rows = self.rows_of_page(&query).await?;
        let next = query.cut(&mut rows)?;
        let items = rows.read().map_err(|error| self.unreadable(sql, &error))?;
        Ok(Paged { items, next })
    }

    /// Why the table no longer follows the journal, as after too many dead letters. The rows of the events
    /// before that can be read with [`even_if_stopped`](Self::even_if_stopped).
    pub fn stopped(&self) -> Option<&Quarantined> {
        self.reader.stopped()
    }

    async fn rows_of_page(&self, query: &PageQuery<'_>) -> Result<RowSet, Fault> {
        let fault = match self.query(query.for_rows()).await {
            Err(fault) if fault.code() == FaultCode::Internal => fault,
            result => return result,
        };
        // The cursor may be from a query that selects columns of other types under the same names.
        let Some((with_cursor, with_nulls)) = query.cursor_checks() else { return Err(fault) };
        let is_rejected = self.query(with_cursor).await.is_err();
        if is_rejected && self.query(with_nulls).await.is_ok() {
            return Err(foreign_cursor());
        }
        Err(fault)
    }

    async fn query(&self, query: TableQuery) -> Result<RowSet, Fault> {
        match self.stopped() {
            Some(why) if !self.is_read_stopped => {
                return Err(unusable(
                    T::NAME,
                    format_args!("stopped at position {}", why.position),
                ));
            }
            Some(_) => ViewSet::STOPPED.note_read(),
            None => self.noted_as.note_read(),
        }
        // A retry may store the missing rows while the query runs, and the query may wait for a new dead letter.
        self.check_complete()?;
        let reading = match self.guard {
            Some(view) if self.link.is_guarding() => self.reader.guarded_query(query, view),
            _ => self.reader.query(query),
        };
        let rows = self.link.scope(reading).await?;
        self.check_complete()?;
        Ok(rows)
    }

    fn check_complete(&self) -> Result<(), Fault> {
        match self.reader.lacking() {
            Some(what) if !self.is_read_incomplete => {
                Err(Fault::incomplete(format_args!("table `{}` lacks {what}", T::NAME)))
            }
            _ => Ok(()),
        }
    }

    #[cold]
    fn unreadable(&self, sql: &str, error: &impl fmt::Display) -> Fault {
        Fault::internal(format!("cannot read the rows of table `{}`: {error}; in `{sql}`", T::NAME))
    }
}

impl<T> Clone for Table<T> {
    fn clone(&self) -> Self {
        Self { reader: self.reader.clone(), link: self.link.clone(), ..*self }
    }
}

crate::debug_struct!([T: TableProjection] Table<T>, |_| table: T::NAME);

/// Omits the reason, since any caller may get the fault.
#[cold]
fn unusable(table: &str, state: fmt::Arguments<'_>) -> Fault {
    let message = format!("table `{table}` {state}; the health of the node has the reason");
    Fault::new(FaultCode::ProjectionQuarantined, message)
}

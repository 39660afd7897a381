//! The statements of one inbox. Each call is one transaction in one round trip, and leaves nothing in a pooled session.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use catga_broker::{BrokerMessage, CommandRow, Consumer, TableHistory, Unavailable, WaitingRows};
use tokio_postgres::{SimpleQueryMessage, SimpleQueryRow};
use uuid::Uuid;

use super::PostgresCommands;
use super::waiting::{WaitingKeys, is_unknown};
use super::{last_seen, write_back};
use crate::log::tape::DURABLE;
use crate::server::Server;
use crate::session::Session;
use crate::tables::quoted;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

/// A stricter isolation would fail transactions of the program. The lock timeout keeps connections from piling up
/// behind a migration. The statistics of a queue are always stale, so the planner is forced to use the indexes.
const SETTINGS: &str = "set transaction isolation level read committed; set local lock_timeout = '5s'; \
    set local enable_seqscan = off; set local enable_bitmapscan = off; set local jit = off; \
    set local plan_cache_mode = force_generic_plan";

/// The most rows that one transaction cleans, so that it holds its locks briefly.
const CLEANED_ROWS_MAX: usize = 2000;

/// How long `catga.taken` keeps a row.
pub(super) const TAKEN_KEPT: &str = "interval '8 days'";

/// The SQL condition that each application with its journal in this database has an inbox. Nothing reports the open
/// work of any other, which may need its steps.
const ALL_REPORT: &str = r"not exists (
    select from pg_tables left join catga.inboxes on tablename = 'tape_' || to_hex(journal)
    where schemaname like 'catga\_%' and tablename like 'tape\_%'
    group by schemaname having count(journal) = 0)";

/// The limit of `catga.commands` for a body. An encrypted one can exceed it, and must still return there after a
/// restore. So its rest follows a line break in the column `traceparent`.
const BODY_BYTES_MAX: usize = 4 << 20;

/// The rows that one statement reads while all rows wait. The inbox may have room for only one.
const PASSED_ROWS_MAX: usize = 8192;

/// The SQL expression for the options of a row, as JSON. They follow a line break in the column `inbox`.
pub(super) const OPTIONS: &str = r"nullif(split_part(inbox, E'\n', 2), '')";

/// The SQL expression for the text `true` if the schema knows options. A stored schema may lack them.
const HAS_OPTIONS: &str = "(to_regproc('catga.next_rows') is not null)::text";

pub(super) struct Table {
    pub(super) server: Arc<Server>,
    session: Session,
    /// As a literal.
    inbox: String,
    is_default: bool,
    /// The SQL condition that a row is for this inbox.
    pub(super) is_own: String,
    takes_options: bool,
    /// True if the schema knew options at the last statement.
    has_options: bool,
    journal: i64,
    /// The incarnation of the journal before all restores.
    origin: i64,
    /// The SQL condition that the inbox cannot read a row.
    is_unknown: String,
    /// The [generation](write_back::generation) of the database at the claim.
    generation: String,
}

/// `n` finds a row. After a failover another row may have that, so `id` confirms it.
#[derive(Clone, Copy)]
pub(super) struct RowId {
    pub(super) n: i64,
    pub(super) id: Uuid,
}

/// A row that the journal has recorded.
pub(super) struct TakenRow {
    pub(super) row: RowId,
    pub(super) offset: u64,
    /// Replaces the body of the row.
    pub(super) encrypted: Option<String>,
}

/// The rows that are read: those that `snapshot` shows, unless they are at or after `unread_from`.
pub(super) struct Progress {
    snapshot: String,
    unread_from: Option<i64>,
    waiting: WaitingKeys,
    /// The [newest step](last_seen::NEWEST_STEP) in that snapshot.
    pub(super) newest_step: Option<String>,
}

/// The result of one statement that reads rows.
struct Page {
    rows: Vec<ReadRow>,
    snapshot: String,
    /// True if the schema knows options.
    has_options: bool,
    newest_step: Option<String>,
}

struct ReadRow {
    id: RowId,
    /// The size of its body.
    bytes: usize,
    /// True if the inbox cannot read the row. The message then has no body.
    is_unknown: bool,
    message: BrokerMessage,
}

impl Progress {
    pub(super) const START: Self = Self {
        snapshot: String::new(),
        unread_from: Some(i64::MIN),
        waiting: WaitingKeys::NONE,
        newest_step: None,
    };

    pub(super) fn has_backlog(&self) -> bool {
        self.unread_from.is_some()
    }

    /// Moves past the rows of `page`, and returns at most `room` of them that need not wait. `is_full` says that
    /// further rows may follow the page.
    fn advance(&mut self, page: Page, is_full: bool, room: usize) -> Vec<(RowId, BrokerMessage)> {
        let mut ready = Vec::new();
        let mut next = None;
        for row in page.rows {
            let n = row.id.n;
            let keys = CommandRow::order_keys(&row.message);
            if row.is_unknown || keys.iter().any(|key| self.waiting.holds_up(key, n)) {
                for key in &keys {
                    self.waiting.add(key, n);
                }
            } else {
                ready.push((row.id, row.message));
            }
            next = n.checked_add(1);
            if ready.len() == room {
                break;
            }
        }
        self.snapshot = page.snapshot;
        self.newest_step = page.newest_step;
        self.unread_from = if is_full || ready.len() == room { next } else { None };
        ready
    }
}

impl Table {
    pub(super) async fn connect(
        commands: &PostgresCommands,
        consumer: &Consumer,
    ) -> Result<Self, Unavailable> {
        let server = commands.database.log_server().map_err(Unavailable::new)?;
        let inbox = quoted(consumer.inbox, '\'');
        let is_default = commands.is_default;
        Ok(Self {
            session: server.open(true).await.map_err(Unavailable::new)?,
            server,
            is_own: format!(
                r"coalesce(nullif(split_part(inbox, E'\n', 1), '') = {inbox}, {is_default})"
            ),
            inbox,
            is_default,
            takes_options: consumer.takes_options,
            has_options: false,
            journal: consumer.incarnation.cast_signed(),
            origin: consumer
                .restores
                .first()
                .map_or(consumer.incarnation, |restore| restore.0)
                .cast_signed(),
            is_unknown: is_unknown(consumer),
            generation: String::new(),
        })
    }

    pub(super) async fn claim(&mut self, restores: &[(u64, u64)]) -> Result<(), Unavailable> {
        let Self { inbox, is_default, journal, .. } = &*self;
        let formers = array(restores.iter().map(|(incarnation, _)| incarnation.cast_signed()));
        let ends = array(restores.iter().map(|(_, offset)| offset));
        let generation = write_back::generation(journal.cast_unsigned());
        let sql = format!(
            "select {generation}, {HAS_OPTIONS}, catga.claim({inbox}, {is_default}, {journal}, {formers}, {ends})"
        );
        let found = self.run(&sql).await?;
        let row = found.first().ok_or_else(unreadable_row)?;
        row.get(0).ok_or_else(unreadable_row)?.clone_into(&mut self.generation);
        self.has_options = row.get(1) == Some("true");
        Ok(())
    }

    /// A receipt is the time of rows in `catga.taken`, in microseconds.
    pub(super) async fn history(
        &self,
        receipt: u64,
        seen: &str,
    ) -> Result<TableHistory, Unavailable> {
        // A database that is being restored may have no tables yet.
        if self.value("select to_regclass('catga.taken')").await?.is_none() {
            return Ok(TableHistory { lacks_commits: true, ..TableHistory::default() });
        }
        let identity = write_back::identity("catga.commands");
        let note = write_back::last_note(self.journal.cast_unsigned());
        let lacks_commits = last_seen::lacks_commits(&self.inbox, receipt, seen);
        let sql = format!("select {identity}, {note}, {lacks_commits}::text");
        let found = self.run(&sql).await?;
        let row = found.first().ok_or_else(unreadable_row)?;
        Ok(TableHistory {
            identity: row.get(0).ok_or_else(unreadable_row)?.to_owned(),
            write_back: row.get(1).unwrap_or_default().to_owned(),
            lacks_commits: row.get(2) == Some("true"),
        })
    }

    /// Reads the next rows that are not `unacked` and need not wait, until it has so many `rows` or `bytes`.
    pub(super) async fn poll(
        &mut self,
        progress: &mut Progress,
        unacked: impl Iterator<Item = &Uuid>,
        (rows, bytes): (usize, usize),
    ) -> Result<Vec<(RowId, BrokerMessage)>, Unavailable> {
        let unacked = array(unacked);
        let mut limit = rows;
        loop {
            let page = self.read(progress, &unacked, limit, bytes).await?;
            // The team has just applied a newer schema, so the page may lack rows with options.
            if page.has_options != self.has_options {
                self.has_options = page.has_options;
                *progress = Progress::START;
                continue;
            }
            let bytes_read: usize = page.rows.iter().map(|row| row.bytes).sum();
            let is_full = page.rows.len() == limit || bytes_read >= bytes;
            let ready = progress.advance(page, is_full, rows);
            if !ready.is_empty() || !progress.has_backlog() {
                return Ok(ready);
            }
            // All rows of this page wait. A pause after each such page would delay the rows behind them.
            limit = PASSED_ROWS_MAX;
        }
    }

    /// Reads the next rows whose ids are not in the array `unacked`, until it has so many `rows` or `bytes`.
    async fn read(
        &self,
        progress: &Progress,
        unacked: &str,
        rows: usize,
        bytes: usize,
    ) -> Result<Page, Unavailable> {
        let Self { inbox, is_default, origin, is_unknown, .. } = self;
        let from = progress.unread_from.map_or_else(|| "null".to_owned(), |n| n.to_string());
        let seen = quoted(&progress.snapshot, '\'');
        let generation = write_back::generation(self.journal.cast_unsigned());
        let arguments = format!(
            "{inbox}, {is_default}, {from}, nullif({seen}, '')::pg_snapshot, {unacked}, {rows}, {bytes}"
        );
        let source = if self.has_options {
            format!("catga.next_rows({arguments}, {})", self.takes_options)
        } else {
            format!("catga.poll({arguments})")
        };
        let newest_step = last_seen::NEWEST_STEP;
        // One statement, so that the snapshot is that of the rows.
        let sql = format!(
            "select n, id, key, case when not ({is_unknown}) then body end, name, version, traceparent, principal,
                 {OPTIONS}, octet_length(body)
             from {source}
             union all select null, null, pg_current_snapshot()::text,
                 (select name from catga.inboxes where (name, origin) = ({inbox}, {origin})),
                 {generation}, null, {HAS_OPTIONS}, {newest_step}, null, null
             order by n"
        );
        let mut found = self.run(&sql).await?;
        let last = found.pop().ok_or_else(unreadable_row)?;
        if last.get(4) != Some(self.generation.as_str()) {
            return Err(Unavailable::new("the database was restarted or restored"));
        }
        if last.get(3).is_none() {
            return Err(Unavailable::new("its row in catga.inboxes was deleted"));
        }
        let snapshot = last.get(2).ok_or_else(unreadable_row)?.to_owned();
        let rows: Option<Vec<_>> = found.iter().map(read_row).collect();
        let has_options = last.get(6) == Some("true");
        let newest_step = last.get(7).map(str::to_owned);
        Ok(Page { rows: rows.ok_or_else(unreadable_row)?, snapshot, has_options, newest_step })
    }

    pub(super) async fn has_row(&self, key: &str) -> Result<bool, Unavailable> {
        let is_own = &self.is_own;
        // A client of the program may choose the key, so none of its characters enters the statement.
        let digits = hex::encode(key);
        let sql = format!(
            "select n from catga.commands
             where {is_own} and convert_to(key, 'UTF8') = decode('{digits}', 'hex') limit 1"
        );
        Ok(self.value(&sql).await?.is_some())
    }

    /// The oldest rows that the inbox cannot read.
    pub(super) async fn waiting(&self) -> Result<Option<WaitingRows>, Unavailable> {
        let Self { is_own, is_unknown, .. } = self;
        let sql = format!(
            "select left(name, 200), version, count(*) from catga.commands
             where {is_own} and {is_unknown}
             group by 1, 2 order by min(n) limit 1"
        );
        let found = self.run(&sql).await?;
        Ok(found.first().and_then(|row| {
            let name = row.get(0)?.to_owned();
            let version = row.get(1).and_then(|version| version.parse().ok());
            Some(WaitingRows { name, version, count: row.get(2)?.parse().ok()? })
        }))
    }

    /// Moves rows to `catga.taken`, each with its offset in the journal. Returns the receipt, or zero if all were gone.
    pub(super) async fn acknowledge(&self, rows: &[TakenRow]) -> Result<u64, Unavailable> {
        let Self { inbox, journal, origin, .. } = self;
        let numbers = array(rows.iter().map(|taken| taken.row.n));
        let ids = array(rows.iter().map(|taken| taken.row.id));
        let offsets = array(rows.iter().map(|taken| taken.offset));
        let body_of = |taken: &TakenRow| match &taken.encrypted {
            Some(body) => quoted(body, '\''),
            None => "null".to_owned(),
        };
        let bodies = rows.iter().map(body_of).collect::<Vec<_>>().join(",");
        let sql = format!(
            "with done as (delete from catga.commands where n = any ({numbers}) and id = any ({ids}) returning *),
             moved as (insert into catga.taken
             select n, id, name, key, coalesce(left(encrypted, {BODY_BYTES_MAX}), body), inbox, version,
                 case when encrypted is null then traceparent
                     when length(encrypted) <= {BODY_BYTES_MAX} then split_part(traceparent, chr(10), 1)
                     else concat(split_part(traceparent, chr(10), 1), chr(10), substr(encrypted, {BODY_BYTES_MAX} + 1))
                 end,
                 principal, sent_in, {inbox}, {origin}, {journal}, journal_offset
             from done join unnest({ids}::uuid[], {offsets}::bigint[], array[{bodies}]::text[])
                 as recorded (id, journal_offset, encrypted) using (id)
             returning at)
             select (extract(epoch from max(at)) * 1000000)::bigint, {DURABLE} from moved"
        );
        Ok(self.value(&sql).await?.and_then(|receipt| receipt.parse().ok()).unwrap_or(0))
    }

    /// Several applications may share the database. So a step goes only if all have reported later work, and each
    /// inbox cleans its own commands, since another may wait for a restore.
    pub(super) async fn clean(
        &self,
        open_for: Duration,
        cleans_steps: bool,
    ) -> Result<(), Unavailable> {
        let Self { inbox, journal, .. } = self;
        let seconds = open_for.as_secs();
        let report = format!(
            "update catga.inboxes set open_since = now() - {seconds} * interval '1 second' where journal = {journal}"
        );
        self.run(&report).await?;
        let steps = format!(
            "at < (select min(open_since) from catga.inboxes) - interval '30 days' and {ALL_REPORT}"
        );
        let taken = format!(
            "at < now() - {TAKEN_KEPT} and taken_by not in (select name from catga.inboxes where name <> {inbox})"
        );
        let steps = cleans_steps.then_some(("steps", steps));
        for (table, is_old) in steps.into_iter().chain([("taken", taken)]) {
            // The first condition checks a changed row again. `is true` keeps it from scanning all old rows.
            let sql = format!(
                "delete from catga.{table} where ({is_old}) is true
                 and ctid = any (array(select ctid from catga.{table} where {is_old} limit {CLEANED_ROWS_MAX}))
                 returning 1"
            );
            while self.run(&sql).await?.len() == CLEANED_ROWS_MAX {}
        }
        Ok(())
    }

    /// The first column of the first row.
    async fn value(&self, statement: &str) -> Result<Option<String>, Unavailable> {
        let rows = self.run(statement).await?;
        Ok(rows.first().and_then(|row| row.get(0)).map(str::to_owned))
    }

    pub(super) async fn run(&self, statement: &str) -> Result<Vec<SimpleQueryRow>, Unavailable> {
        let sql = format!("{SETTINGS}; {statement}");
        let answer =
            self.server.thread.timeout(ANSWER_TIMEOUT, self.session.client.simple_query(&sql));
        let silent = || Unavailable::new(format!("no answer within {ANSWER_TIMEOUT:?}"));
        let messages = answer.await.ok_or_else(silent)?.map_err(|error| {
            let why = self.session.reason(&error);
            match error.code().map(|code| code.code()) {
                // No such schema, table, column or function.
                Some("3F000" | "42P01" | "42703" | "42883") => wrong_schema(&why),
                _ => Unavailable::new(why),
            }
        })?;
        let row =
            |message| if let SimpleQueryMessage::Row(row) = message { Some(row) } else { None };
        Ok(messages.into_iter().filter_map(row).collect())
    }
}

fn read_row(row: &SimpleQueryRow) -> Option<ReadRow> {
    let id = RowId { n: row.get(0)?.parse().ok()?, id: row.get(1)?.parse().ok()? };
    let text = |column: usize| row.get(column).map(str::to_owned);
    let mut message = BrokerMessage::default();
    message.id = text(1);
    message.key = text(2);
    let attributes =
        ["type", CommandRow::VERSION, "traceparent", CommandRow::PRINCIPAL, CommandRow::OPTIONS];
    for (column, name) in (4..).zip(attributes) {
        message.attributes.extend(text(column).map(|value| (name.to_owned(), value)));
    }
    let mut body = text(3).unwrap_or_default();
    if body.starts_with(CommandRow::ENCRYPTED)
        && let Some((traceparent, rest)) = row.get(6).and_then(|column| column.split_once('\n'))
    {
        body.push_str(rest);
        message.attributes.insert("traceparent".to_owned(), traceparent.to_owned());
    }
    message.body = body.into();
    let bytes = row.get(9)?.parse().ok()?;
    Some(ReadRow { id, bytes, is_unknown: row.get(3).is_none(), message })
}

/// A literal of numbers or UUIDs, which need no quoting.
fn array(values: impl Iterator<Item: Display>) -> String {
    format!("'{{{}}}'", values.map(|value| value.to_string()).collect::<Vec<_>>().join(","))
}

pub(super) fn unreadable_row() -> Unavailable {
    wrong_schema("a row is unreadable")
}

fn wrong_schema(why: &str) -> Unavailable {
    Unavailable::new(format!("{why}: apply the schema that `catga sql` prints to this database"))
}

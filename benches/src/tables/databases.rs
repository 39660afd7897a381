use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use catga::history::Offset;
use catga::tables::{TableBackend, TablePlace, TableStore, ToSqlValue};
use catga::{Rows, rows};
use catga_postgres::Postgres;
use catga_sqlite::Sqlite;
use catga_vocabulary::{Cancelled, TableQuery};
use harness::{Figures, Goal, Latency, Measurement, Options, Report, Row, folder, take_turns};
use tokio::runtime::Runtime;

use super::lag;
use crate::journal::load::runtime;

const SCHEMA: &str =
    "create table sales (sku text primary key, pieces bigint not null, cents bigint not null)";

/// As many as the runtime folds in one transaction.
const BATCH: u64 = 8192;

const SKUS: u64 = 10_000;

const FOLD: &str = "fold/many";
const ONE: &str = "fold/one";
const QUERY: &str = "query/key";
const LAG_EARLY: &str = "lag/early";
const LAG_LATE: &str = "lag/late";

/// The late lag is measured after this many times the duration of the early one.
const LATE: u32 = 3;

/// How much the 99th percentile of the lag may grow from early to late. Without a bound it grows fourfold.
const LAG_GROWTH_MAX: f64 = 1.5;

/// How far a table in SQLite may be behind the journal, at the 99th percentile. A lag below it is no growth.
const LAG_MS_MAX: f64 = 50.0;

/// The events per second that the databases must reach.
const SQLITE_EVENTS_PER_S: f64 = 100_000.0;
const POSTGRES_EVENTS_PER_S: f64 = 20_000.0;

pub(super) fn run(options: &Options) -> Result<()> {
    let runtime = runtime(2)?;
    // `fsync` as in production.
    let server = catga_servers::Postgres::start(&["fsync=on"])?;
    let dir = tempfile::Builder::new().prefix("tables-").tempdir_in(folder()?)?;
    let open = |backend: &dyn TableBackend| {
        let mut place = TablePlace::new("sales", 1, 7, SCHEMA);
        place.dir = Some(dir.path().to_owned());
        runtime.block_on(backend.open(place)).map_err(|error| anyhow!("{error}"))
    };
    let stores = [("sqlite", open(&Sqlite)?), ("postgres", open(&Postgres::new(server.url()))?)];
    let (batches, ones) = options.pick((10, 500), (50, 5_000));
    let mut measurements = Vec::new();
    for (case, events, batch) in [(FOLD, batches * BATCH, BATCH), (ONE, ones, 1)] {
        for (subject, store) in &stores {
            let runtime = &runtime;
            let round = move || fold(runtime, store, events, batch);
            measurements.push(measurement(case, subject, Box::new(round)));
        }
    }
    for (subject, store) in &stores {
        let runtime = &runtime;
        measurements.push(measurement(
            QUERY,
            subject,
            Box::new(move || query(runtime, store, ones)),
        ));
    }
    let time = Duration::from_secs(options.pick(2, 5));
    for (case, before) in [(LAG_EARLY, Duration::ZERO), (LAG_LATE, time * LATE)] {
        let (runtime, server, times) = (&runtime, &server, (before, time));
        let in_sqlite = move || runtime.block_on(lag::round(Sqlite, SKUS, times));
        let in_postgres =
            move || runtime.block_on(lag::round(Postgres::new(server.url()), SKUS, times));
        measurements.push(measurement(case, "sqlite", Box::new(in_sqlite)));
        measurements.push(measurement(case, "postgres", Box::new(in_postgres)));
    }
    let rows = take_turns(options, 3, measurements)?;
    let goals = rows.iter().filter_map(|row| goal(row, &rows)).collect();
    let report = Report {
        bench: "tables",
        payload_bytes: None,
        rows,
        goals,
        notes: vec![
            format!(
                "Each event is an upsert of one of {SKUS} rows, in transactions of {BATCH} or of one."
            ),
            "SQLite is in the process, and PostgreSQL on the same machine.".to_owned(),
            format!(
                "lag: ops/s are the commands of {} clients on a node on disk, the quantiles the time from the \
                 journal to the rows, and events the most that the rows have lacked. The late rounds begin after {:?} \
                 of that load.",
                lag::CLIENTS,
                time * LATE
            ),
        ],
    };
    report.publish()
}

fn goal(row: &Row, rows: &[Row]) -> Option<Goal> {
    let Row { case, subject, figures, .. } = row;
    let rate_min = if *subject == "sqlite" { SQLITE_EVENTS_PER_S } else { POSTGRES_EVENTS_PER_S };
    match case.as_str() {
        FOLD => Some(Goal::at_least(case, subject, "events/s", figures.ops_per_s?, rate_min)),
        LAG_EARLY if *subject == "sqlite" => {
            Some(Goal::at_most(case, subject, "p99 ms", figures.p99_us? / 1e3, LAG_MS_MAX))
        }
        LAG_LATE => {
            let early = rows.iter().find(|it| it.case == LAG_EARLY && it.subject == *subject)?;
            let growth = figures.p99_us? / early.figures.p99_us?.max(LAG_MS_MAX * 1e3);
            Some(Goal::at_most(case, subject, "p99 of the early one", growth, LAG_GROWTH_MAX))
        }
        _ => None,
    }
}

fn measurement<'a>(
    case: &str,
    subject: &'static str,
    round: Box<dyn FnMut() -> Result<Figures> + 'a>,
) -> Measurement<'a> {
    Measurement { case: case.to_owned(), subject, settings: "", clients: None, round }
}

fn fold(
    runtime: &Runtime,
    store: &Arc<dyn TableStore>,
    events: u64,
    batch: u64,
) -> Result<Figures> {
    let mut latency = Latency::new();
    let start = Instant::now();
    let run = async {
        let first = store.position().await?;
        for from in (first.0..first.0 + events).step_by(batch as usize) {
            let start = Instant::now();
            let rows: Rows = (from..from + batch).map(sold).collect();
            store.begin(Offset(from), Offset(from + batch)).await?;
            store.run(rows.statements()).await?;
            store.commit().await?;
            latency.record(start.elapsed());
        }
        Ok::<_, catga::tables::TableError>(())
    };
    runtime.block_on(run).map_err(|error| anyhow!("{error}"))?;
    Ok(Figures::of(events, start.elapsed().as_secs_f64(), &latency))
}

fn sold(event: u64) -> Rows {
    rows!(
        "insert into sales values ($1, 1, $2) on conflict (sku) do update \
         set pieces = sales.pieces + 1, cents = sales.cents + excluded.cents",
        format!("article-{}", fastrand::u64(..SKUS)),
        event as u32
    )
}

fn query(runtime: &Runtime, store: &Arc<dyn TableStore>, queries: u64) -> Result<Figures> {
    let mut latency = Latency::new();
    let start = Instant::now();
    let run = async {
        for _ in 0..queries {
            let start = Instant::now();
            let sku = format!("article-{}", fastrand::u64(..SKUS)).to_sql_value();
            let query =
                TableQuery::new("select pieces, cents from sales where sku = $1", vec![sku]);
            store.query(&query, &Cancelled::default()).await?;
            latency.record(start.elapsed());
        }
        Ok::<_, catga::tables::TableError>(())
    };
    runtime.block_on(run).map_err(|error| anyhow!("{error}"))?;
    Ok(Figures::of(queries, start.elapsed().as_secs_f64(), &latency))
}

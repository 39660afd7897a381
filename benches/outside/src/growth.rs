//! The shipped order service with 200,000 to 10 million orders, measured from outside.

mod read_rates;

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::{Figures, Goal, Options, Report, Row, bytes_in};
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use crate::customers::{CLIENTS, CUSTOMERS, Customers, PRODUCTS};
use crate::process::{NodeProcess, free_addresses, temporary_dir};

const SUBJECT: &str = "order-cluster";

/// The rounds in which a small and a large service take turns, or the kinds of reads.
const ROUNDS: usize = 5;

/// The case that measures the rates of reads. No other case can run alone.
const MILLION_CASE: &str = "million";

/// The orders of that case, also in a quick run: with fewer orders, the pages would be nearly empty.
const MILLION: u64 = 1_000_000;

/// The goal for the peak memory of a node, up to the largest size.
const PEAK_MIB_MAX: f64 = 230.0;

/// The goal for the disk space of an order without its key, in the history.
const HISTORY_BYTES_MAX: f64 = 90.0;

/// Runs the benchmark on `program`.
pub(crate) fn run(program: &Path, options: &Options) -> Result<()> {
    let is_million_alone = options.cases == [MILLION_CASE];
    ensure!(
        (options.cases.is_empty() || is_million_alone) && options.clients.is_empty(),
        "only `--cases {MILLION_CASE}` can run alone, and without --clients: each other case needs those before it"
    );
    let notes = vec![
        format!(
            "One node, {CLIENTS} clients, {PRODUCTS} products and {CUSTOMERS} customers; rss is the \
             peak, and an event is an order. All but the `middle` service get idempotency keys."
        ),
        "The bytes of a read are those from the disk; read-again repeats the same reads."
            .to_owned(),
        format!(
            "In `{MILLION_CASE}`, an op is /livez, a random order of a sample, or the newest page of a random customer."
        ),
    ];
    let (rows, goals) = (Vec::new(), Vec::new());
    let mut report = Report { bench: "growth-orders", payload_bytes: None, rows, goals, notes };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let read_time = Duration::from_secs(options.pick(1, 3));
    let mut cases = Cases { program, read_time, report: &mut report };
    if is_million_alone {
        runtime.block_on(cases.million(&mut Shop::new(Customers::with_keys())?))?;
    } else {
        runtime.block_on(cases.all(options.pick(20_000, 200_000)))?;
    }
    report.publish()
}

/// A stopped service, and the orders that it has.
struct Shop {
    dir: TempDir,
    customers: Customers,
}

impl Shop {
    fn new(customers: Customers) -> Result<Self> {
        Ok(Self { dir: temporary_dir()?, customers })
    }

    /// The bytes below `path` of its data directory, for each order.
    fn bytes_per_order(&self, path: &str) -> Result<f64> {
        let path = self.dir.path().join("node1").join(path);
        // A missing directory would count as empty, and so help to meet the goal.
        ensure!(path.is_dir(), "the node has no directory {}", path.display());
        Ok(bytes_in(&path)? as f64 / self.customers.placed as f64)
    }
}

struct Cases<'a> {
    program: &'a Path,
    /// The length of a round of [`read_rates`].
    read_time: Duration,
    report: &'a mut Report,
}

impl Cases<'_> {
    async fn all(&mut self, least: u64) -> Result<()> {
        let mut small = Shop::new(Customers::with_keys())?;
        self.fill("small/fill", &mut small, least).await?;
        self.reads("small", &small).await?;

        // The goal for the disk leaves out the keys, which expire after a day.
        let mut middle = Shop::new(Customers::default())?;
        self.fill("middle/fill", &mut middle, 10 * least).await?;
        self.starts("middle/start", [&small, &middle]).await?;
        let without_keys = self.disk("middle", &middle)?;
        self.backup(&mut middle).await?;
        self.restore_and_join(&middle).await?;

        let mut large = Shop::new(Customers::with_keys())?;
        // A full run passes a million orders here, and a quick run only ends with a million.
        let is_million_early = MILLION < 10 * least;
        if is_million_early {
            self.million(&mut large).await?;
        }
        self.fill("keys/fill", &mut large, 10 * least).await?;
        let bytes_per_op = Some(large.bytes_per_order("journal")? - without_keys);
        self.row("keys/disk", &large, Figures { bytes_per_op, ..Figures::default() });

        self.fill("large/fill", &mut large, 50 * least).await?;
        self.reads("large", &large).await?;
        if !is_million_early {
            self.million(&mut large).await?;
        }
        self.starts("large/start", [&small, &large]).await?;
        self.disk("large", &large)?;
        self.rates([&mut small, &mut large], least / 4).await
    }

    async fn start(&self, shop: &Shop) -> Result<NodeProcess> {
        NodeProcess::single(self.program, shop.dir.path()).await
    }

    async fn fill(&mut self, case: &str, shop: &mut Shop, orders: u64) -> Result<()> {
        let mut node = self.start(shop).await?;
        let missing = orders - shop.customers.placed;
        let figures = shop.customers.place(&mut node, missing).await?;
        self.row(case, shop, Figures { rss_mb: Some(node.stop().await?), ..figures });
        Ok(())
    }

    async fn reads(&mut self, size: &str, shop: &Shop) -> Result<()> {
        let node = self.start(shop).await?;
        for case in ["read-by-id", "read-again"].map(|case| format!("{size}/{case}")) {
            let figures = shop.customers.read(&node).await?;
            self.at_most(&case, "µs p50", figures.p50_us.unwrap_or(f64::NAN), 1000.0);
            self.row(&case, shop, figures);
        }
        node.stop().await.map(drop)
    }

    /// Fills `shop` up to a million orders, and measures the rates of reads.
    async fn million(&mut self, shop: &mut Shop) -> Result<()> {
        if shop.customers.placed < MILLION {
            self.fill(&format!("{MILLION_CASE}/fill"), shop, MILLION).await?;
        }
        let node = self.start(shop).await?;
        let address = node.address;
        let order_paths = shop.customers.order_paths().to_vec();
        let round_time = self.read_time;
        let measure = move || read_rates::measure(address, &order_paths, round_time);
        let rows = spawn_blocking(measure).await??;
        self.report.goals.extend(read_rates::goals(&rows));
        for row in rows {
            self.add(shop, row);
        }
        node.stop().await.map(drop)
    }

    /// Starts after an orderly stop, until `/readyz` succeeds and a query has its answer.
    async fn starts(&mut self, case: &str, shops: [&Shop; 2]) -> Result<()> {
        let mut rounds = [[0.0; 2]; ROUNDS];
        for round in &mut rounds {
            for (ms, shop) in round.iter_mut().zip(shops) {
                let start = Instant::now();
                let node = self.start(shop).await?;
                *ms = start.elapsed().as_secs_f64() * 1e3;
                node.stop().await?;
            }
        }
        let [small, large] = median_round(rounds);
        self.at_most(case, "times the smallest", large / small, 1.5);
        self.row(case, shops[1], Figures { ms: Some(large), ..Figures::default() });
        Ok(())
    }

    /// Returns the bytes of the whole journal for each order.
    fn disk(&mut self, size: &str, shop: &Shop) -> Result<f64> {
        let history = shop.bytes_per_order("journal/history")?;
        let index = shop.bytes_per_order("journal/index")?;
        let view_indexes = shop.bytes_per_order("views/indexes")?;
        for (part, bytes, limit) in [
            ("history", history, Some(HISTORY_BYTES_MAX)),
            ("index", index, None),
            ("view-indexes", view_indexes, None),
            ("these-three", history + index + view_indexes, None),
            ("directory", shop.bytes_per_order("")?, None),
        ] {
            let case = format!("{size}/disk/{part}");
            if let Some(limit) = limit.filter(|_| !shop.customers.use_keys) {
                self.at_most(&case, "bytes", bytes, limit);
            }
            self.row(&case, shop, Figures { bytes_per_op: Some(bytes), ..Figures::default() });
        }
        shop.bytes_per_order("journal")
    }

    /// A first backup, and the median of three that each follow one more order.
    async fn backup(&mut self, shop: &mut Shop) -> Result<()> {
        let mut node = self.start(shop).await?;
        let backups = shop.dir.path().join("backups");
        let mut made = [(0.0, 0.0); 4];
        for (mb, seconds) in &mut made {
            shop.customers.place(&mut node, 1).await?;
            let (before, start) = (bytes_in(&backups)?, Instant::now());
            node.call("POST", "/cluster/backup", "2").await?;
            *seconds = start.elapsed().as_secs_f64();
            *mb = (bytes_in(&backups)? - before) as f64 / 1e6;
        }
        made[1..].sort_by(|one, other| one.0.total_cmp(&other.0));
        let peak = Figures { rss_mb: Some(node.stop().await?), ..Figures::default() };
        self.at_most("middle/backup/next", "MB", made[2].0, 2.0);
        for (case, (mb, seconds)) in [("first", made[0]), ("next", made[2])] {
            let figures = Figures { mb: Some(mb), seconds: Some(seconds), ..peak.clone() };
            self.row(&format!("middle/backup/{case}"), shop, figures);
        }
        Ok(())
    }

    /// Restores the backup as the first member of a cluster. Then a second member joins.
    /// The time of each member ends when its view has all orders.
    async fn restore_and_join(&mut self, shop: &Shop) -> Result<()> {
        let (dir, members) = (temporary_dir()?, free_addresses::<3>()?);
        let mut start = Instant::now();
        let mut restore = Command::new(self.program);
        restore.arg("restore").arg(shop.dir.path().join("backups")).args(["--name", "node1"]);
        let output = restore.arg("--into").arg(dir.path().join("node1")).output()?;
        ensure!(output.status.success(), "restore: {}", String::from_utf8_lossy(&output.stderr));
        let mut started = Vec::new();
        for (case, number) in [("middle/restore", 1), ("middle/join", 2)] {
            let node = NodeProcess::member(self.program, dir.path(), number, &members).await?;
            let seconds = Some(start.elapsed().as_secs_f64());
            shop.customers.read(&node).await?;
            started.push((case, seconds, node));
            start = Instant::now();
        }
        for (case, seconds, node) in started.into_iter().rev() {
            let rss_mb = Some(node.stop().await?);
            self.row(case, shop, Figures { seconds, rss_mb, ..Figures::default() });
        }
        Ok(())
    }

    /// Both run all the time, and take `orders` in turns.
    async fn rates(&mut self, mut shops: [&mut Shop; 2], orders: u64) -> Result<()> {
        let mut nodes = [self.start(shops[0]).await?, self.start(shops[1]).await?];
        let mut rounds = [[0.0; 2]; ROUNDS];
        for round in &mut rounds {
            for ((rate, shop), node) in round.iter_mut().zip(&mut shops).zip(&mut nodes) {
                *rate = shop.customers.place(node, orders).await?.ops_per_s.unwrap_or(f64::NAN);
            }
        }
        let [small, large] = median_round(rounds);
        let goal = Goal::at_least("large/rate", SUBJECT, "of the smallest", large / small, 0.8);
        self.report.goals.push(goal);
        self.row("large/rate", shops[1], Figures { ops_per_s: Some(large), ..Figures::default() });
        Ok(())
    }

    fn at_most(&mut self, case: &str, what: &str, value: f64, limit: f64) {
        self.report.goals.push(Goal::at_most(case, SUBJECT, what, value, limit));
    }

    /// Adds the row of a case that is measured once, with the goal for its memory.
    fn row(&mut self, case: &str, shop: &Shop, figures: Figures) {
        if let Some(mb) = figures.rss_mb {
            self.at_most(case, "MiB", mb * 1e6 / f64::from(1 << 20), PEAK_MIB_MAX);
        }
        self.add(shop, Row::single(case, SUBJECT, figures));
    }

    /// Adds a row, and prints it at once, since the whole run is long.
    fn add(&mut self, shop: &Shop, mut row: Row) {
        row.figures.events = Some(shop.customers.placed);
        println!("{}: {}", row.case, serde_json::json!(row.figures));
        self.report.rows.push(row);
    }
}

/// The round with the median ratio of its two values.
fn median_round(mut rounds: [[f64; 2]; ROUNDS]) -> [f64; 2] {
    rounds.sort_by(|one, other| (one[1] / one[0]).total_cmp(&(other[1] / other[0])));
    rounds[ROUNDS / 2]
}

//! The demo of `--demo`: it runs two replicas and their PostgreSQL, and injects faults while clients place orders.
//!
//! The faults come from signals and from the triggers in `demo/faults.sql`, so the shop has no code for them. `clients`
//! places the orders, and `audit` checks the rows and the sagas at the end.

#![allow(clippy::print_stdout, reason = "the report is the output of the demo")]

mod audit;
mod clients;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use catga_cli::client::{Call, Client};
use catga_fleet::{Server, ServerOptions};
use catga_servers::{Port, Postgres};
use sqlx::{Connection, PgConnection, PgPool};

use self::clients::Clients;

/// Only a failing run waits this long.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The names of three products and of three customers. A commit that changes one of their rows waits while the demo
/// holds the advisory lock of `faults.sql`.
const HELD: [&str; 3] = ["held-1", "held-2", "held-3"];

/// The processes of a run.
struct Demo {
    replicas: Vec<Server>,
    postgres: Postgres,
    /// The demo's own connections to the database.
    pool: PgPool,
    /// Lets the audit use the routes for operators.
    admin_token: String,
}

/// An order of one piece, which the demo places in order to hold up its commit.
#[derive(Clone, Copy)]
struct HeldOrder {
    customer: &'static str,
    product: &'static str,
}

/// Runs the demo on free ports, in a temporary directory that is kept if the demo fails.
pub(crate) async fn run() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ports = [Port::reserve()?, Port::reserve()?];
    let postgres = Postgres::start(&[])?;
    let admin_token: String = std::iter::repeat_with(fastrand::alphanumeric).take(32).collect();

    let mut replicas = Vec::new();
    let all_options = ServerOptions::cluster_of(2, std::env::current_exe()?, dir.path());
    for (mut options, port) in all_options.into_iter().zip(&ports) {
        options.arguments = Some(Vec::new());
        let options =
            options.variable("DATABASE_URL", postgres.url()).variable("ADMIN_TOKEN", &admin_token);
        replicas.push(Server::standalone(options, port.number()));
    }

    let pool = PgPool::connect(&postgres.url()).await?;
    let result = Demo { replicas, postgres, pool, admin_token }.run().await;
    result.with_context(|| format!("the demo has failed; its logs are in {}", dir.keep().display()))
}

impl Demo {
    async fn run(mut self) -> Result<()> {
        self.start_replicas().await?;
        sqlx::raw_sql(include_str!("demo/faults.sql")).execute(&self.pool).await?;
        let clients = Clients::start(self.replicas.iter().map(Server::address));
        println!(
            "Two replicas take orders. Every fifth transaction rolls back after `catga.send`."
        );

        // The first orders are held up in the step `reserve`, and the others in the step `charge`.
        let held_reservations = HELD.map(|product| HeldOrder { customer: "ann", product });
        let held_charges = HELD.map(|customer| HeldOrder { customer, product: "cup" });

        // The steps time out in their commits, so `catga.undo` must wait for those commits.
        let lock = self.hold_commits(held_reservations).await?;
        let are_undoing = "select count(*) >= 3 from pg_stat_activity
            where wait_event_type = 'Lock' and query like 'select catga.undo%'";
        self.wait_until_true("the compensations have begun", are_undoing).await?;
        lock.close().await?;
        println!("Three reservations commit after their timeout, while their compensations run.");
        let are_undone =
            "select every(state = 'cancelled') from shop.orders where product like 'held-%'";
        self.wait_until_true("those orders are cancelled", are_undone).await?;

        // The charges commit after the kill, so Catga has no record of them and runs the steps again.
        let lock = self.hold_commits(held_charges).await?;
        self.replicas.iter_mut().try_for_each(Server::kill)?;
        lock.close().await?;
        println!("kill -9 of both replicas. Three charges commit, which their sagas will repeat.");
        self.start_replicas().await?;
        self.wait_until_new_orders_are_paid().await?;

        let _lock = self.hold_commits(held_charges).await?;
        self.postgres.crash()?;
        println!("PostgreSQL crashes during three more charges.");
        self.postgres.resume()?;
        self.wait_until_new_orders_are_paid().await?;

        audit::run(&self, &clients.stop().await).await
    }

    /// Starts both replicas, and waits until each answers `/health`.
    async fn start_replicas(&mut self) -> Result<()> {
        self.replicas.iter_mut().try_for_each(Server::spawn)?;
        for replica in &mut self.replicas {
            let mut client = Client::new(vec![replica.address()]);
            wait_until("the replicas serve", async || {
                replica.check_running()?;
                let health = client.send(&Call::get("/health")).await;
                Ok(health.is_ok_and(|answer| answer.body == "ok"))
            })
            .await?;
        }
        Ok(())
    }

    /// Takes the advisory lock, places the orders, and waits until a step of each is held up in its commit.
    ///
    /// Returns the connection that has the lock. Closing it lets the commits finish.
    async fn hold_commits(&self, orders: [HeldOrder; 3]) -> Result<PgConnection> {
        let mut lock = PgConnection::connect(&self.postgres.url()).await?;
        sqlx::query("select pg_advisory_lock(1)").execute(&mut lock).await?;

        let mut client = Client::new(vec![self.replicas[0].address()]);
        let is_missing = "select count(*) = 0 from shop.orders
            where (customer, product, state) = ($1, $2, 'placed')";
        let are_held = "select count(*) >= 3 from pg_stat_activity where wait_event = 'advisory'";
        wait_until("three steps are in their commits", async || {
            // On a busy machine, an order may time out before it reaches that commit. Then another one is placed.
            for HeldOrder { customer, product } in orders {
                let is_missing = sqlx::query_scalar(is_missing).bind(customer).bind(product);
                if is_missing.fetch_one(&self.pool).await? {
                    clients::place(&mut client, customer, product).await;
                }
            }
            Ok(sqlx::query_scalar(are_held).fetch_one(&self.pool).await?)
        })
        .await?;
        Ok(lock)
    }

    async fn wait_until_new_orders_are_paid(&self) -> Result<()> {
        let earlier_orders: Vec<i64> =
            sqlx::query_scalar("select id from shop.orders").fetch_all(&self.pool).await?;
        let sql = "select count(*) >= 5 from shop.orders where id <> all($1) and state = 'paid'";
        let are_paid = || sqlx::query_scalar(sql).bind(&earlier_orders).fetch_one(&self.pool);
        wait_until("new orders are paid", async || Ok(are_paid().await?)).await
    }

    /// Waits until the SQL `query` returns true.
    async fn wait_until_true(&self, what: &str, query: &'static str) -> Result<()> {
        wait_until(what, async || Ok(sqlx::query_scalar(query).fetch_one(&self.pool).await?)).await
    }
}

/// Polls `holds` until it returns true. After [`TIMEOUT`], it fails with an error that names `what`.
async fn wait_until(what: &str, mut holds: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let since = Instant::now();
    while !holds().await? {
        ensure!(since.elapsed() < TIMEOUT, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

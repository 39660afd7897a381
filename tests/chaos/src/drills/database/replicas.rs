//! Two replicas of the example `own-database` with their PostgreSQL, and the steps of their operator.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use catga_cli::client::{Call, Client};
use catga_crash_test::harness::{OPERATOR_TOKEN, as_operator};
use catga_fleet::{Server, ServerOptions, Servers};
use catga_servers::{POSTGRES, Port, Postgres};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

use crate::drills::tool::Tool;
use crate::drills::{DATA, PATIENCE};

const REPLICAS: usize = 2;

/// The first stock of the product, and the first balance of the customer. A piece costs a cent.
pub(in crate::drills) const PLENTY: i64 = 1_000_000_000;

/// `pg_restore` may lose a deadlock against a step or the inbox. Its transaction then changes nothing.
const RESTORE_ATTEMPTS: usize = 10;

/// Returns the request for an order. Its quantity identifies it, since a restored sequence repeats the ids.
pub(in crate::drills) fn order(number: usize) -> Call {
    Call::post("/orders", &json!({ "customer": "drill", "product": "drill", "quantity": number }))
}

/// An order in the shop's table.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(in crate::drills) struct Row {
    #[serde(rename = "quantity")]
    pub(in crate::drills) number: usize,
    pub(in crate::drills) id: i64,
    /// The key of its saga.
    pub(in crate::drills) key: String,
    pub(in crate::drills) state: String,
}

impl Row {
    pub(in crate::drills) fn is_open(&self) -> bool {
        self.state == "placed"
    }

    pub(in crate::drills) fn is_paid(&self) -> bool {
        self.state == "paid"
    }
}

/// A saga as the dashboard lists it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(in crate::drills) struct Saga {
    pub(in crate::drills) key: String,
    /// `reply` if it has fulfilled its order.
    pub(in crate::drills) outcome: Option<String>,
}

pub(in crate::drills) struct Replicas {
    /// Declared first, so that they end before their database.
    pub(in crate::drills) processes: Servers,
    operator: Tool,
    psql: Tool,
    pg_dump: Tool,
    pg_restore: Tool,
    postgres: Postgres,
    _ports: Vec<Port>,
}

impl Replicas {
    pub(in crate::drills) async fn start(program: &Path, dir: &Path) -> Result<Self> {
        let postgres = Postgres::start(&["fsync=on"])?;
        let token = ("ADMIN_TOKEN", OPERATOR_TOKEN.to_owned());
        let mut processes = Vec::new();
        let mut ports = Vec::new();
        for mut options in ServerOptions::cluster_of(REPLICAS, program, &dir.join(DATA)) {
            options.log = dir.join(format!("{}.log", options.node));
            options.arguments = Some(Vec::new());
            options.variables = vec![token.clone(), ("DATABASE_URL", postgres.url())];
            let port = Port::reserve()?;
            processes.push(Server::standalone(options, port.number()));
            ports.push(port);
        }
        let programs = POSTGRES.directory()?;
        let tool = |name: &str| Tool::new(&programs.join(name), dir, Vec::new());
        let mut replicas = Self {
            processes: Servers::from_vec(processes),
            operator: Tool::new(program, dir, vec![token]),
            psql: tool("psql"),
            pg_dump: tool("pg_dump"),
            pg_restore: tool("pg_restore"),
            postgres,
            _ports: ports,
        };
        for replica in replicas.processes.all_mut() {
            start_replica(replica).await?;
        }
        replicas
            .sql(&format!(
                "insert into shop.products (name, cents, stock) values ('drill', 1, {PLENTY});
             insert into shop.accounts (customer, cents) values ('drill', {PLENTY})"
            ))
            .await?;
        Ok(replicas)
    }

    /// Stops a replica, and starts it with an empty data directory.
    pub(in crate::drills) async fn replace_replica(&mut self, index: usize) -> Result<()> {
        self.processes.server_mut(index).stop().await?;
        self.start_empty(index).await
    }

    /// Starts a stopped replica with an empty data directory.
    pub(in crate::drills) async fn start_empty(&mut self, index: usize) -> Result<()> {
        let replica = self.processes.server_mut(index);
        let dir = &replica.options().dir;
        fs::remove_dir_all(dir).with_context(|| format!("remove {}", dir.display()))?;
        start_replica(replica).await
    }

    /// Dumps the database. Returns the orders in the dump, which a second database has loaded.
    pub(in crate::drills) async fn dump(&self) -> Result<Vec<Row>> {
        let url = self.postgres.url();
        of_harness(&self.pg_dump, &["--format=custom", "--file=shop.dump", &url]).await?;
        self.sql("create database postgres_copy").await?;
        let copy = format!("{url}_copy");
        of_harness(&self.pg_restore, &["--dbname", &copy, "shop.dump"]).await?;
        self.rows_at(&copy).await
    }

    /// Drops all tables and loads the dump, in one transaction.
    pub(in crate::drills) async fn restore(&self) -> Result<()> {
        let url = self.postgres.url();
        let words = ["--clean", "--single-transaction", "--dbname", &url, "shop.dump"];
        for _ in 1..RESTORE_ATTEMPTS {
            if self.pg_restore.attempt(&words).await?.is_ok() {
                return Ok(());
            }
        }
        self.pg_restore.run(&words).await.map(drop)
    }

    /// Returns true if `status` shows the finding of a hold at one of the replicas.
    pub(in crate::drills) async fn is_held(&self) -> Result<bool> {
        for index in 0..REPLICAS {
            let words = ["status", "--at", &self.at(index), "-o", "json"];
            // The command fails while the replica writes the journal back.
            let Ok(output) = self.operator.attempt(&words).await? else { continue };
            let status: Value = serde_json::from_str(&output).unwrap_or_default();
            for finding in status["health"]["findings"].as_array().into_iter().flatten() {
                let message = finding["message"].as_str().unwrap_or_default();
                if finding["code"] == "restored-jobs-held" && message.contains("`resume`") {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    pub(in crate::drills) async fn resume(&self) -> Result<()> {
        self.operator.run(&["resume", "--at", &self.at(0)]).await.map(drop)
    }

    fn at(&self, index: usize) -> String {
        format!("{}/flows", self.processes.all()[index].address())
    }

    /// Runs `statements` in one transaction. Returns the values of the result.
    pub(in crate::drills) async fn sql(&self, statements: &str) -> Result<String> {
        self.sql_at(&self.postgres.url(), statements).await
    }

    async fn sql_at(&self, url: &str, statements: &str) -> Result<String> {
        let words = ["-XAtq", "--dbname", url, "--command", statements];
        Ok(of_harness(&self.psql, &words).await?.trim().to_owned())
    }

    pub(in crate::drills) async fn rows(&self) -> Result<Vec<Row>> {
        self.rows_at(&self.postgres.url()).await
    }

    async fn rows_at(&self, url: &str) -> Result<Vec<Row>> {
        let select = "select coalesce(json_agg(o order by id), '[]') from (select *, 'order-' || id as key from shop.orders) o";
        serde_json::from_str(&self.sql_at(url, select).await?).context("decode the orders")
    }

    /// Waits until no order is a row, a send or an open saga, and all replicas list the same sagas. Returns those.
    pub(in crate::drills) async fn wait_until_idle(&self) -> Result<Vec<Saga>> {
        // An order passes through these three in this order, so none slips between two of the checks.
        PATIENCE
            .until("the inbox is empty, and all sagas have ended", async || {
                if self.sql("select count(*) from catga.commands").await? != "0" {
                    return Ok(None);
                }
                for index in 0..REPLICAS {
                    // A saga whose row the restore has taken fails, and repeats its compensations as sends a day later.
                    let sends = self.page::<Value>(index, "sends?limit=1000").await?.items;
                    if sends.iter().any(|send| send["command"] == "order.fulfil") {
                        return Ok(None);
                    }
                    if !self.page::<IgnoredAny>(index, "sagas?limit=1").await?.items.is_empty() {
                        return Ok(None);
                    }
                }
                let sagas = self.ended_sagas(0).await?;
                let are_equal = sagas == self.ended_sagas(1).await?;
                Ok(are_equal.then_some(sagas))
            })
            .await
    }

    /// Returns the ended sagas of a replica, sorted by key.
    pub(in crate::drills) async fn ended_sagas(&self, index: usize) -> Result<Vec<Saga>> {
        let mut sagas = Vec::new();
        let mut from = String::new();
        loop {
            let path = format!("sagas?state=ended&limit=100{from}");
            let page = self.page::<Saga>(index, &path).await?;
            sagas.extend(page.items);
            let Some(next) = page.next else { break };
            from = format!("&from={next}");
        }
        sagas.sort_unstable();
        Ok(sagas)
    }

    async fn page<T: DeserializeOwned>(&self, index: usize, path: &str) -> Result<Page<T>> {
        let mut client = Client::new(vec![self.processes.all()[index].address()]);
        PATIENCE.read(&mut client, &as_operator(Call::get(format!("/flows/cluster/{path}")))).await
    }
}

#[derive(Deserialize)]
struct Page<T> {
    items: Vec<T>,
    next: Option<String>,
}

async fn start_replica(replica: &mut Server) -> Result<()> {
    replica.spawn()?;
    let mut client = Client::new(vec![replica.address()]);
    let probe = Call::get("/health");
    PATIENCE
        .until("a replica serves", async || {
            replica.check_running()?;
            Ok(client.send(&probe).await.is_ok_and(|answer| answer.body == "ok").then_some(()))
        })
        .await
}

/// Runs a command of PostgreSQL whose failure says nothing about the product.
async fn of_harness(tool: &Tool, words: &[&str]) -> Result<String> {
    tool.attempt(words).await?.map_err(|why| anyhow!("`{}` has failed: {why}", words.join(" ")))
}

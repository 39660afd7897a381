//! Nodes on real servers under the rules of a deployment: an ordinary restart, rollout or failover meets no refusal,
//! and an operator's slip does.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use catga::mongodb::Client;
use catga::mongodb::bson::{Document, doc};
use catga::prelude::*;
use catga::{Environment, Mongo, Nats, Postgres, Redis, Servers};
use catga_servers::{MongoSet, NatsCluster, PostgresPair};
use catga_testkit::Wait;
use catga_tests::shop::{Runs, add, sum, worker};
use futures_util::TryStreamExt;
use tempfile::TempDir;

const DEADLINE: Duration = Duration::from_secs(90);

/// Runs `body` in a process without cargo's variables, which exempt a node from the rules. That process runs the test
/// `name` again.
fn deployed(name: &str, body: impl Future<Output = ()>) {
    if !Environment::of_process().is_set("CARGO_MANIFEST_DIR") {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        return runtime.block_on(Box::pin(body));
    }
    let output = Command::new(std::env::current_exe().expect("this program"))
        .args(["--exact", &format!("backends::deployments::{name}")])
        .env_remove("CARGO_MANIFEST_DIR")
        .env_remove("DURABILITY_MIN")
        .output()
        .expect("it runs");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("ok. 1 passed"), "{report}");
}

/// The disks of the nodes of a shop, and its backups.
struct Shop {
    dir: TempDir,
    servers: Servers,
    runs: Runs,
}

impl Shop {
    fn new(servers: impl Into<Servers>) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let shop = Self { dir, servers: servers.into(), runs: Runs::default() };
        std::fs::create_dir(shop.backups()).expect("created");
        shop
    }

    fn backups(&self) -> PathBuf {
        self.dir.path().join("backups")
    }

    async fn try_start(&self, name: &str) -> Result<Node, String> {
        let builder = worker(name, &self.runs)
            .servers(self.servers.clone())
            .data_dir(self.dir.path().join(name))
            .backup_every(Duration::from_hours(24), self.backups());
        Box::pin(builder.start()).await.map_err(|error| error.to_string())
    }

    async fn start(&self, name: &str) -> Node {
        self.try_start(name).await.expect("it starts")
    }

    /// Adds the item after `before` others, and waits for a delivery, which a held journal would not make.
    async fn serve(&self, node: &Node, before: u64) {
        let audits = self.runs.of("audit").len();
        let order = || node.send(add("ann")).key(format!("order-{before}")).deadline(DEADLINE);
        let mut answer = order().await;
        for _ in 0..10 {
            if answer.is_err() {
                Wait::secs(90).until("the node is ready", || node.health().ready).await;
                answer = order().await;
            }
        }
        assert_eq!(answer, Ok(before));
        Wait::secs(90).until("it is delivered", || self.runs.of("audit").len() > audits).await;
        assert!(!is_held(node));
    }

    /// Lets the servers `fail` under a running node, and replaces that node while they are still degraded.
    async fn fail_over_and_roll_out(&self, fail: impl FnOnce()) {
        let first = self.start("first").await;
        self.serve(&first, 0).await;
        fail();
        let second = self.start("second").await;
        self.serve(&first, 1).await;

        first.shutdown().await;
        self.serve(&second, 2).await;
        let first = self.start("first").await;
        second.shutdown().await;
        self.serve(&first, 3).await;
        assert_eq!(sum(&first).await, 4);
        first.shutdown().await;
    }
}

fn is_held(node: &Node) -> bool {
    node.health().findings.iter().any(|finding| finding.code == "restored-jobs-held")
}

#[test]
fn jetstream_serves_while_one_of_three_servers_is_down() {
    deployed("jetstream_serves_while_one_of_three_servers_is_down", async {
        let mut cluster = NatsCluster::start("jetstream { sync_interval: always }").expect("NATS");
        let nats = Nats::new(cluster.urls()).monitor(cluster.monitor_urls());
        let kill_leader = || {
            let leader = cluster.stream_leader("CATGA_shop_").expect("a leader");
            cluster.servers[leader].kill().expect("killed");
        };
        Shop::new(nats.app("shop")).fail_over_and_roll_out(kill_leader).await;
    });
}

#[test]
fn redis_serves_after_a_failover() {
    deployed("redis_serves_after_a_failover", async {
        let nats = catga_servers::Nats::start("").expect("NATS");
        let mut redis = catga_servers::Redis::start(&[]).expect("Redis");
        let shop = Shop::new(Nats::new(nats.url()).journal(Redis::new(redis.url())).app("shop"));
        shop.fail_over_and_roll_out(|| redis.fail_over(Duration::ZERO).expect("a replica")).await;
    });
}

#[test]
fn postgres_serves_after_a_failover() {
    deployed("postgres_serves_after_a_failover", async {
        let mut pair = PostgresPair::start(&["fsync=on"]).expect("PostgreSQL");
        let servers = Servers::from(Postgres::new(pair.url()));
        let shop = Shop::new(servers.listen_for_peers(([127, 0, 0, 1], 0)).app("shop"));
        shop.fail_over_and_roll_out(|| pair.fail_over(Duration::ZERO).expect("a standby")).await;
    });
}

#[test]
fn mongodb_serves_while_one_of_three_members_is_down() {
    deployed("mongodb_serves_while_one_of_three_members_is_down", async {
        let nats = catga_servers::Nats::start("").expect("NATS");
        let mut set = MongoSet::start_with(3, Duration::from_secs(2), &[]).expect("MongoDB");
        let shop = Shop::new(Nats::new(nats.url()).journal(Mongo::new(set.url())).app("shop"));
        let kill_primary = || {
            let primary = set.elect().expect("a primary");
            set.servers[primary].kill().expect("killed");
        };
        shop.fail_over_and_roll_out(kill_primary).await;
    });
}

#[test]
fn a_running_node_waits_while_redis_has_returned_without_its_settings() {
    deployed("a_running_node_waits_while_redis_has_returned_without_its_settings", async {
        let nats = catga_servers::Nats::start("").expect("NATS");
        let mut redis = catga_servers::Redis::start(&[]).expect("Redis");
        let shop = Shop::new(Nats::new(nats.url()).journal(Redis::new(redis.url())).app("shop"));
        let node = shop.start("first").await;
        shop.serve(&node, 0).await;

        redis.set(&["appendfsync everysec"]);
        redis.restart().expect("restarted");
        let names_remedy = || node.health().not_ready.concat().contains("`appendfsync always`");
        Wait::secs(60).until("the health names the remedy", names_remedy).await;
        // On another shelf, since its outcome is unknown, and it may commit later.
        let refused = node.send(add("bob")).deadline(Duration::from_millis(500)).await;
        assert!(refused.is_err(), "{refused:?}");

        redis.set(&[]);
        redis.restart().expect("restarted");
        shop.serve(&node, 1).await;
        node.shutdown().await;
    });
}

#[test]
fn a_deployment_without_a_name_joins_no_journal() {
    deployed("a_deployment_without_a_name_joins_no_journal", async {
        let server =
            catga_servers::Nats::start("jetstream { sync_interval: always }").expect("NATS");
        let nats = Nats::new(server.url()).monitor(server.monitor_url());
        let unnamed = Shop::new(nats.clone());
        let refusal = unnamed.try_start("first").await.expect_err("it is refused");
        assert!(refusal.contains("Catga__App=catga"), "{refusal}");

        // An earlier release has begun the journal under this name by default.
        let former = Shop::new(nats.app("catga"));
        let old = former.start("old").await;
        former.serve(&old, 0).await;
        let refusal = unnamed.try_start("other").await.expect_err("it may be another program");
        assert!(refusal.contains("Catga__App=catga"), "{refusal}");
        old.shutdown().await;
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_mongodb_database_is_held() {
    let set = MongoSet::start(1).expect("MongoDB");
    let nats = catga_servers::Nats::start("").expect("NATS");
    let shop_in = |database: &str| {
        let url = set.url().replace("/?", &format!("/{database}?"));
        Shop::new(Nats::new(nats.url()).journal(Mongo::new(url)).app("shop"))
    };
    let production = shop_in("production");
    let node = production.start("first").await;
    production.serve(&node, 0).await;
    node.shutdown().await;

    // As `mongodump` and `mongorestore` do.
    let client = Client::with_uri_str(set.url()).await.expect("a client");
    let original = client.database("production");
    for name in original.list_collection_names().await.expect("listed") {
        let found = original.collection::<Document>(&name).find(doc! {}).await.expect("found");
        let documents: Vec<Document> = found.try_collect().await.expect("read");
        let copy = client.database("staging").collection::<Document>(&name);
        copy.insert_many(documents).await.expect("copied");
    }

    let staging = shop_in("staging");
    let node = staging.start("first").await;
    assert!(is_held(&node));
    node.resume_restored().await.expect("resumed");
    staging.serve(&node, 1).await;
    node.shutdown().await;
}

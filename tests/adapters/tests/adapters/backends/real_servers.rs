//! One program over each kind of server, and what a start says about wrong settings.

use std::time::Duration;

use catga::backend::Backend;
use catga::prelude::*;
use catga::{Environment, Limits, Nats, Redis, Servers};

use catga_servers::Port;
use catga_tests::shop::{Runs, add, api, sum, worker};

pub(crate) fn from_variables(variables: &[(&str, &str)]) -> Result<Nats, String> {
    let variables = Environment::from_iter(variables.iter().copied());
    Nats::from_variables(&variables).map_err(|error| error.to_string())
}

/// Runs a node without handlers, which leads, and a worker that restarts. Returns the log and what it survives.
pub(crate) async fn run_program(servers: impl Fn(usize) -> Servers) -> (&'static str, String) {
    let (dir, runs) = (tempfile::tempdir().expect("a directory"), Runs::default());
    let builder = api(Catga::builder().name("api")).servers(servers(0));
    let front = builder.data_dir(dir.path().join("api")).start().await.expect("it starts");
    for before in 0..2 {
        let builder = worker("worker", &runs);
        let builder = builder.data_dir(dir.path().join("worker")).servers(servers(1));
        let worker = builder.start().await.expect("it starts");
        let deadline = Duration::from_secs(60);
        assert_eq!(front.send(add("a")).key("first").deadline(deadline).await, Ok(0));
        assert_eq!(worker.send(add("a")).deadline(deadline).await, Ok(before + 1));
        assert_eq!(sum(&front).await, before + 2);
        worker.shutdown().await;
    }
    let guarantees = front.cluster().status().guarantees;
    front.shutdown().await;
    (guarantees.log, guarantees.survives.to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_program_runs_over_nats_with_its_journal_in_jetstream_or_in_redis() {
    let nats = catga_servers::Nats::start("").expect("a server");
    let redis = catga_servers::Redis::start(&[]).expect("a server");
    let in_jetstream = run_program(|_| Nats::new(nats.url()).app("first").into()).await;
    assert_eq!(in_jetstream, ("jetstream", "process-end".to_owned()));
    let with_redis =
        |_| Nats::new(nats.url()).journal(Redis::new(redis.url())).app("second").into();
    assert_eq!(run_program(with_redis).await, ("redis", "power-loss".to_owned()));

    // A connection never chooses the store, and no node starts beside another journal of its application.
    for (app, journal_in, found) in [("first", " Redis", "JetStream"), ("second", "", "Redis")] {
        let nats = from_variables(&[
            ("Nats__Url", &nats.url()),
            ("Redis__Connection", &redis.url()),
            ("Journal__In", journal_in),
            ("Catga__App", app),
        ]);
        let started = Catga::builder().nats(nats.expect("valid variables")).start().await;
        let error = started.expect_err("another store has the journal").to_string();
        let (other, _) = error.split_once("and this node would use").expect(&error);
        assert!(
            other.contains(&format!("`{app}` has a journal in")) && other.contains(found),
            "{error}"
        );
    }

    let config = Config::loader().text("").variables([("Redis__Connection", redis.url())]);
    let builder = Catga::builder().nats(Nats::new(nats.url()).app("second"));
    let started = builder.config(&config.load().expect("valid")).start().await;
    assert!(started.expect_err("Redis has the journal").to_string().contains("has a journal in"));

    for (node_id, ending) in [("api-7", "api-7"), ("", "-5003")] {
        let variables = [("Nats__Url", &*nats.url()), ("NODE_ID", node_id), ("PORT", "5003")];
        let builder = Catga::builder().nats(from_variables(&variables).expect("valid variables"));
        let node = builder.start().await.expect("it starts");
        assert!(node.name().as_str().ends_with(ending), "{}", node.name());
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_start_waits_for_nats_and_then_says_what_to_do() {
    let port = Port::reserve().expect("a port");
    let mut limits = Limits::default();
    limits.start_wait = Duration::from_millis(200);
    let began = std::time::Instant::now();
    let builder = Catga::builder().nats(format!("127.0.0.1:{}", port.number())).limits(limits);
    let error = builder.start().await.expect_err("no server listens").to_string();
    assert!(error.contains("cannot reach NATS at") && error.contains("nats-server -js"), "{error}");
    assert!(began.elapsed() >= Duration::from_millis(200));
}

#[test]
fn nats_on_another_machine_needs_credentials() {
    // Only checks the options, and connects to nothing.
    let faults = |nats: Nats| {
        let mut faults = Vec::new();
        Servers::from(nats).check(&mut faults);
        faults.iter().map(ToString::to_string).collect::<String>()
    };
    let remote = || Nats::new("nats://nats.invalid:4222");
    assert!(faults(remote()).contains("Nats__User"));
    assert_eq!(faults(remote().user("app", "secret")), "");
    assert_eq!(faults(remote().trust_network()), "");
}

#[test]
fn a_wrong_choice_of_the_store_names_its_variable() {
    let error = from_variables(&[("Journal__In", "kafka")]).expect_err("no store");
    assert!(
        error.contains("Journal__In is `kafka`: it must be jetstream, redis, postgres or mongodb")
    );
    let error = from_variables(&[("Journal__In", "postgres")]).expect_err("no connection");
    assert!(error.contains("Postgres__Connection: it must be set"), "{error}");
}

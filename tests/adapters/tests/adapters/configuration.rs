//! Settings choose the server of the journal.

use catga::DataDir;
use catga::config::Loader;
use catga::prelude::*;
use catga_tests::shop::{order, shop};
use futures_util::future::join;

fn loader() -> Loader {
    Config::loader().text("").variables([("", ""); 0])
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_choose_nats_or_replace_the_address_of_the_program() {
    let server = catga_servers::Nats::start("").expect("a server");
    let unused = catga_servers::Port::reserve().expect("a port");
    let dir = tempfile::tempdir().expect("a directory");
    let loader = || loader().set("nats.url", server.url()).set("app", "shop");

    let config =
        loader().set("journal.in", "JetStream").set("node.name", "a").load().expect("valid");
    let first = shop().config(&config).start().await.expect("it starts");
    order(&first, "ann").await;

    let config = loader().set("http.port", 7).load().expect("valid");
    let builder = shop().nats(format!("nats://127.0.0.1:{}", unused.number()));
    let second = builder.data_dir(dir.path()).config(&config).start().await.expect("it starts");
    assert_eq!(second.position().incarnation, first.position().incarnation, "one journal");
    assert!(second.name().as_str().ends_with("-7") && second.data_dir() == Some(dir.path()));
    join(first.shutdown(), second.shutdown()).await;
}

#[tokio::test]
async fn a_journal_in_postgres_needs_a_connection_and_no_members() {
    for (more, expected) in [
        ("cluster.members = ['http://localhost:1']", "configure only one of them"),
        ("", "Postgres__Connection"),
    ] {
        let config =
            loader().text(format!("journal.in = 'postgres'\n{more}")).load().expect("valid");
        // The empty path is invalid too, so nothing is opened.
        let builder = Catga::builder().data_dir(DataDir::new("")).config(&config);
        let error = builder.start().await.expect_err("it is invalid").to_string();
        assert!(error.contains(expected), "{error}");
    }
}

//! A node whose routes are below a prefix, beside the `/health` of its program.

use catga::Routes;
use catga::axum::routing::get;
use catga::axum::{self, Router};
use catga::prelude::*;
use tokio::net::TcpListener;

use crate::{TOKEN, json_of};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_reach_a_node_below_a_prefix() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::create_dir(dir.path().join("backups")).expect("created");
    let loader = Config::loader().text("").variables([("ADMIN_TOKEN", TOKEN)]);
    let config =
        loader.set("backup.dir", dir.path().join("backups").display()).load().expect("valid");
    let builder = Catga::builder().data_dir(dir.path().join("data")).config(&config);
    let node = builder.start().await.expect("it starts");
    let own = Router::new().route("/health", get("ok"));
    let flows = Routes::new("Shop").merge_into(own, node.clone()).expect("valid routes");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let at = format!("http://{}/flows/", listener.local_addr().expect("an address"));
    tokio::spawn(axum::serve(listener, Router::new().nest("/flows", flows)).into_future());

    let run = |command| json_of(&[command, "--at", &at], dir.path());
    assert_eq!(run("status")["health"]["node"], "node1");
    let page = format!("{at}cluster/dashboard/#pass=");
    assert!(run("dashboard")["link"].as_str().expect("a link").starts_with(&page));
    assert_eq!(run("backup")["number"], 1);
    node.shutdown().await;
}

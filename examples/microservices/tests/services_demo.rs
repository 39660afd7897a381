//! Runs the example with real processes.

use std::process::Command;

use catga_cli::client::{Call, Client};
use catga_fleet::{Server, ServerOptions};
use catga_servers::{ApiCheck, Example};
use microservices::contracts::inventory::Restock;
use microservices::orders::PlaceOrder;
use microservices::payments::Revenue;

const PROGRAM: &str = env!("CARGO_BIN_EXE_microservices");

#[test]
fn money_and_stock_add_up_after_kills_and_an_upgrade() {
    let mut demo = Command::new(PROGRAM);
    let output =
        demo.args(["--demo", "--kills", "1", "--clients", "6"]).output().expect("it starts");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{report}{}", String::from_utf8_lossy(&output.stderr));
    for (text, count) in [
        ("notifications  notifications.confirmation", 1),
        ("kill -9 of", 5),
        ("upgrade of payments", 1),
        ("frozen inventory", 2),
        ("rolling inventory restart", 1),
        ("number taken: refunded, restocked", 1),
        ("timed out: withdrawn or compensated", 1),
        ("Passed", 1),
    ] {
        assert_eq!(report.matches(text).count(), count, "{text}:\n{report}");
    }
}

#[test]
fn money_and_stock_add_up_after_payments_has_moved_out_under_load() {
    let output = Command::new(PROGRAM).arg("--demo-move").output().expect("it starts");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{report}{}", String::from_utf8_lossy(&output.stderr));
    for (text, count) in
        [("subscribers remove notifications.", 2), ("is healthy", 2), ("Passed", 1)]
    {
        assert_eq!(report.matches(text).count(), count, "{text}:\n{report}");
    }
}

#[tokio::test]
async fn without_a_flag_one_process_serves_the_whole_shop() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = ServerOptions::new(PROGRAM, dir.path().join("shop")).arguments([""; 0]);
    let shop = Server::start(options).await.expect("it starts");
    let mut client = Client::new(vec![shop.address()]);
    let mut send = async |call: Call| client.send(&call).await.expect("an answer");

    send(Call::post("/stock/tea", &Restock { sku: "tea".into(), quantity: 5 })).await;
    let order = PlaceOrder { order: 1, sku: "tea".into(), quantity: 2, cents: 900 };
    let placed = send(Call::post("/orders", &order)).await;
    assert!(placed.status.is_success(), "{placed:?}");
    assert_eq!(send(Call::get("/stock/tea")).await.json(), Some(3));
    assert_eq!(
        send(Call::get("/revenue")).await.json().map(|revenue: Revenue| revenue.charged),
        Some(900)
    );
}

#[test]
fn the_validator_and_schemathesis_agree_with_the_api() {
    let shop = Example::start(&[PROGRAM]).expect("it starts");
    ApiCheck::of(shop.port()).run().unwrap_or_else(|report| panic!("{report}"));
}

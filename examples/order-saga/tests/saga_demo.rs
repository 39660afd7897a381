//! Runs the demo with real processes.

use std::process::Command;

use catga_servers::{ApiCheck, Example};

#[test]
fn money_and_stock_add_up_after_kills_of_the_leader_and_the_bank() {
    let mut demo = Command::new(env!("CARGO_BIN_EXE_order-saga"));
    let output =
        demo.args(["--demo", "--kills", "2", "--clients", "6"]).output().expect("it starts");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{report}{}", String::from_utf8_lossy(&output.stderr));
    for (text, count) in [
        ("kill -9 of the leader", 2),
        ("kill -9 of the bank", 2),
        ("all 6 orders under way", 4),
        ("of 2 kills of the leader took", 1),
        ("number taken: released, refunded", 1),
        ("on account, paid", 1),
        ("on account, unpaid", 1),
        ("Passed", 1),
    ] {
        assert_eq!(report.matches(text).count(), count, "{text}:\n{report}");
    }
}

#[test]
fn the_validator_and_schemathesis_agree_with_the_shop_and_the_routes_of_operators() {
    let program = env!("CARGO_BIN_EXE_order-saga");
    let [bank, warehouse] = ["bank", "warehouse"]
        .map(|role| Example::start(&[program, "--role", role]).expect("it starts"));
    let partners = [("BANK", &bank), ("WAREHOUSE", &warehouse)]
        .map(|(name, partner)| format!("{name}=127.0.0.1:{}", partner.port()));
    let members = "CLUSTER_MEMBERS=http://127.0.0.1:{port}";
    let shop = Example::start(&[&partners[0], &partners[1], members, program, "--role", "shop"]);
    let shop = shop.expect("it starts");
    // They count the bytes of a name, and a schema counts its characters.
    let orders = ["PlaceOrder", "PlaceBasket", "PlaceOnAccount"];
    let check = orders.into_iter().fold(ApiCheck::of(shop.port()), ApiCheck::with_own_rules);
    check
        .run()
        .and_then(|()| check.run_for_operators(Example::TOKEN))
        .unwrap_or_else(|report| panic!("{report}"));
}

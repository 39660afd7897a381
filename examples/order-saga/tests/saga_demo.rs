//! Runs the demo with real processes.

use std::process::Command;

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

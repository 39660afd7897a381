//! Checks backups that were made during a run, and backups with one anomaly.

use std::fs;

use catga_check::{
    Action, Anomaly, BACKUPS, Backup, HISTORY, History, Operation, Outcome, Rejection, Reply,
    Restored, ReturnedOrder, RunData, Status, Verdict, restored,
};
use catga_vocabulary::Position;

use super::command_line::lines;
use super::reference_service::correct_run;

/// Returns a run with a backup in its middle. The restored cluster lists the orders of each
/// customer and gets a retry of each earlier answered command with a key.
fn backed_up(seed: u64) -> RunData {
    let mut run = correct_run(seed, 6, 800);
    let from = run.history.operations().map(|it| it.invoked).max().unwrap_or_default() / 2;
    let known = |it: &&Operation| it.is_command() && it.is_answered() && it.returned < from;
    let before: Vec<_> = run.history.operations().filter(known).cloned().collect();
    let upto = before.iter().filter_map(|it| Some(it.position?.offset)).max();
    let upto = upto.expect("something was answered").0;
    let is_in = |stream: &str, name: &str| {
        let mut records = run.journals[0].records.iter().take_while(|it| it.offset <= upto);
        records.any(|it| it.events.iter().any(|it| it.stream == stream && it.name == name))
    };
    let mut lists: Vec<_> = run.history.operations().filter(|it| it.node == 0).cloned().collect();
    lists.retain(|it| matches!(it.action, Action::List { .. }));
    for list in &mut lists {
        let Outcome::Ok(Reply::Orders(orders)) = &mut list.outcome else { continue };
        orders.retain(|order| is_in(&order.product_id, "order.created"));
        for order in orders {
            let is_cancelled = is_in(&order.product_id, "order.cancelled");
            order.status = if is_cancelled { Status::Cancelled } else { Status::Created };
        }
    }
    let again = before.into_iter().filter(|it| it.key.is_some());
    let of_another_life = |mut it: Operation| {
        it.position = it.position.map(|own| Position { incarnation: 1, ..own });
        it
    };
    let seen = lists.into_iter().chain(again).map(of_another_life).collect();
    let backup =
        Backup { number: Some(7), node: 2, from, to: from + 1, said: "completed".to_owned() };
    run.restored.push(Restored { backup, seen });
    run
}

/// Returns the first matching operation of the restored cluster.
fn find(run: &mut RunData, is_it: impl Fn(&Operation) -> bool) -> &mut Operation {
    let seen = &mut run.restored[0].seen;
    let number = seen.operations().find(|it| is_it(it)).expect("there is one").number;
    seen.get_mut(number).expect("the same")
}

/// Returns a list with a matching order, and its index.
fn listed(
    run: &mut RunData,
    is_it: impl Fn(&ReturnedOrder) -> bool,
) -> (&mut Vec<ReturnedOrder>, usize) {
    let place = |it: &Operation| match &it.outcome {
        Outcome::Ok(Reply::Orders(orders)) => orders.iter().position(&is_it),
        _ => None,
    };
    let list = find(run, |it| place(it).is_some());
    let at = place(list).expect("it was found by that");
    match &mut list.outcome {
        Outcome::Ok(Reply::Orders(orders)) => (orders, at),
        other => unreachable!("{other:?}"),
    }
}

/// Returns the product of an order that was acknowledged before the backup.
fn acknowledged(run: &RunData, is_cancel: bool) -> String {
    let seen = run.restored[0].seen.operations();
    let mut done = seen.filter(|it| it.is_command() && it.shown().is_some());
    let done = done.find(|it| matches!(it.action, Action::Cancel { .. }) == is_cancel);
    done.expect("there is one").order.clone()
}

fn lost(run: &mut RunData) {
    let order = acknowledged(run, false);
    let (orders, at) = listed(run, |it| it.product_id == order);
    orders.remove(at);
}

fn lost_customer(run: &mut RunData) {
    let order = acknowledged(run, false);
    listed(run, |it| it.product_id == order);
    let list = find(run, |it| match &it.outcome {
        Outcome::Ok(Reply::Orders(orders)) => orders.iter().any(|it| it.product_id == order),
        _ => false,
    });
    let Action::List { customer } = &list.action else { unreachable!("it is a list") };
    let (code, detail) = (Rejection::NO_CUSTOMER.to_owned(), format!("{customer} has none"));
    list.outcome = Outcome::Rejected(Rejection { code, detail });
}

fn lost_cancellation(run: &mut RunData) {
    let order = acknowledged(run, true);
    let (orders, at) = listed(run, |it| it.product_id == order);
    orders[at].status = Status::Created;
}

fn doubled(run: &mut RunData) {
    let (orders, at) = listed(run, |_| true);
    orders.push(ReturnedOrder { order_id: "id-x".to_owned(), ..orders[at].clone() });
}

fn never_sent(run: &mut RunData) {
    let (orders, at) = listed(run, |_| true);
    let (order_id, product_id) = ("id-x".to_owned(), "unsent".to_owned());
    orders.push(ReturnedOrder { order_id, product_id, ..orders[at].clone() });
}

fn sent_only_later(run: &mut RunData) {
    let to = run.restored[0].backup.to;
    let later = |it: &&Operation| {
        matches!(it.action, Action::Create { .. }) && it.invoked > to && it.attempt == 1
    };
    let later = run.history.operations().filter(later).find_map(Operation::shown);
    let later = later.expect("some are").clone();
    let (orders, _) = listed(run, |it| it.customer_id == later.customer_id);
    orders.push(later);
}

fn changed_order(run: &mut RunData) {
    let order = acknowledged(run, false);
    let (orders, at) = listed(run, |it| it.product_id == order);
    orders[at].created_at = "another day".to_owned();
}

fn forgotten_key(run: &mut RunData) {
    let again = find(run, |it| matches!(it.action, Action::Create { .. }));
    let Outcome::Ok(Reply::Order(shown)) = &mut again.outcome else { unreachable!("it was one") };
    shown.order_id = "id-x".to_owned();
}

fn counted_elsewhere(run: &mut RunData) {
    let again = find(run, |it| it.key.is_some());
    let position = again.position.as_mut().expect("it has one");
    position.offset.0 += 1;
}

/// Name, change and expected anomaly.
type Row = (&'static str, fn(&mut RunData), Anomaly);

#[rustfmt::skip]
const TABLE: &[Row] = &[
    ("an order acknowledged before the backup is missing", lost, Anomaly::Lost),
    ("all orders of a customer are missing", lost_customer, Anomaly::Lost),
    ("an order cancelled before the backup is open", lost_cancellation, Anomaly::Lost),
    ("an order exists twice", doubled, Anomaly::Duplicate),
    ("it contains an order that was never sent", never_sent, Anomaly::Phantom),
    ("it contains an order that was sent after the backup", sent_only_later, Anomaly::Phantom),
    ("an order has changed", changed_order, Anomaly::ConflictingAnswers),
    ("a retry gets another answer", forgotten_key, Anomaly::ConflictingAnswers),
    ("a retry gets another position", counted_elsewhere, Anomaly::Duplicate),
];

#[test]
fn restored_reports_each_anomaly_of_a_backup() {
    for seed in 0..20 {
        let run = backed_up(seed);
        for (checker, verdict) in run.check() {
            assert!(verdict.is_pass(), "seed {seed}, {checker}: {:?}", verdict.findings());
        }
        for (name, change, anomaly) in TABLE {
            let mut run = run.clone();
            change(&mut run);
            let verdict = restored(&run.history, &run.restored);
            let findings = verdict.findings();
            let caught =
                findings.iter().any(|it| it.anomaly == *anomaly && it.what.contains("backup 7"));
            assert!(caught, "{name}: seed {seed}: {findings:?}");
        }
    }
}

#[test]
fn restored_ignores_anomalies_of_the_original_cluster() {
    let mut run = backed_up(1);
    let list = |it: &&Operation| matches!(&it.outcome, Outcome::Ok(Reply::Orders(_)));
    let number = run.history.operations().find(list).expect("a list").number;
    run.history.get_mut(number).expect("the same").outcome = Outcome::Ok(Reply::Orders(vec![]));
    let anomaly = run.check().into_iter().filter(|(_, verdict)| !verdict.is_pass());
    assert_eq!(anomaly.map(|(checker, _)| checker).collect::<Vec<_>>(), ["readback"]);
}

#[test]
fn restored_is_undecided_without_lists() {
    let mut run = backed_up(1);
    let commands = run.restored[0].seen.operations().filter(|it| it.is_command());
    let commands: History = commands.cloned().collect();
    run.restored[0].seen = commands;
    let verdict = restored(&run.history, &run.restored);
    assert!(matches!(verdict, Verdict::Undecided(_)), "{verdict}");
}

#[test]
fn run_data_includes_restored_clusters() {
    let (dir, run) = (tempfile::tempdir().expect("a directory"), backed_up(1));
    let write = |name: &str, text: String| {
        fs::write(dir.path().join(name), text).expect("written");
    };
    let Restored { backup, seen } = &run.restored[0];
    write(HISTORY, lines(run.history.operations()));
    write(&Restored::file_name(7), lines(seen.operations()));
    assert!(
        RunData::read(&[dir.path().to_owned()]).is_err(),
        "the backup's description is missing"
    );
    let failed = Backup { number: None, said: "no room".to_owned(), ..backup.clone() };
    write(BACKUPS, lines([&failed, backup]));
    let read = RunData::read(&[dir.path().to_owned()]).expect("a run");
    assert_eq!(read, RunData { journals: Vec::new(), ..run });
}

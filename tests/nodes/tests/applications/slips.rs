//! Mistakes of operators and programs during the move of a module.

use catga::admin::Backups;

use crate::fixture::*;
use crate::hand_over::{FLOW, Move, refusal, with_payments};

/// Why a direct command of `node` does not run.
async fn why_refused(node: &Node) -> String {
    let fault = fault(node.send(Charge { cents: 1000 }).await);
    assert_eq!(fault.outcome(), Outcome::NotExecuted);
    fault.message().to_owned()
}

#[test]
fn no_command_runs_in_an_empty_directory_of_the_new_application() {
    run(1, async |host| {
        let (this, orders) = Move::begin(&host, FLOW).await;
        let payments = || with_payments(Catga::builder()).export(export(&this.calls));
        orders.import("payments").hand_over("/backups", &[]).await.expect("handed over");
        let empty = this.start(payments(), "/empty").await;
        assert!(why_refused(&orders).await.contains("was not restored from the backup"));
        empty.shutdown().await;

        let right = this.payments().await;
        right.resume_restored().await.expect("resumed");
        orders.send(Charge { cents: 3 }).await.expect("it runs");
        right.shutdown().await;
        let empty = this.start(payments(), "/empty").await;
        assert!(why_refused(&orders).await.contains("has another journal"));
        assert_eq!(charges(&empty).await, [0; 0]);
    });
}

#[test]
fn the_backup_of_a_hand_over_is_kept_until_the_new_application_answers() {
    run(1, async |host| {
        let (this, orders) = Move::begin(&host, FLOW).await;
        let (machine, into) = (this.machines.host(0).clone(), Backups::new("/backups").keep(1));
        let moved =
            orders.import("payments").hand_over(into.clone(), &[]).await.expect("handed over");
        orders.backup(into.clone()).await.expect("a backup");
        let machine: std::sync::Arc<dyn catga_host::Host> = machine;
        let which = catga::tools::Which::Number(moved.backup.number);
        let restore = |dir| catga::tools::restore_on(&machine, "/backups", which, dir, "node1");
        restore("/payments").await.expect("it is there");
        let payments = with_payments(Catga::builder()).export(export(&this.calls));
        let payments = this.start(payments, "/payments").await;
        payments.resume_restored().await.expect("resumed");
        orders.send(Charge { cents: 3 }).await.expect("it runs");
        orders.backup(into).await.expect("a backup");
        assert!(restore("/again").await.is_err());
    });
}

#[test]
fn a_journal_in_which_the_monolith_has_gone_on_is_not_the_new_application() {
    run(1, async |host| {
        let (this, first) = Move::begin(&host, FLOW).await;
        first.import("payments").hand_over("/backups", &[]).await.expect("handed over");
        this.restore().await;
        let back = this.start(Move::monolith(FLOW), "/payments").await;
        back.resume_restored().await.expect("resumed");
        back.shutdown().await;
        let payments = with_payments(Catga::builder()).export(export(&this.calls));
        let _payments = this.start(payments, "/payments").await;
        assert!(why_refused(&first).await.contains("has run as the whole program"));
    });
}

#[test]
fn an_application_from_another_backup_does_not_call_the_one_that_it_has_left() {
    run(1, async |host| {
        let (this, first) = Move::begin(&host, FLOW).await;
        first.backup("/backups").await.expect("a backup");
        this.restore().await;
        first.shutdown().await;
        // The former monolith exports the module, and its copy calls it.
        let monolith = Move::monolith(FLOW).export(export(&this.calls));
        let _monolith = this.start(monolith, "/data").await;
        let copy = this.start(orders(FLOW, import(&this.calls, "orders")), "/payments").await;
        copy.resume_restored().await.expect("resumed");
        assert!(why_refused(&copy).await.contains("has jobs that this application would repeat"));
    });
}

#[test]
fn a_module_that_was_handed_over_under_a_wrong_name_goes_on_under_the_right_one() {
    run(1, async |host| {
        let (this, first) = Move::begin(&host, FLOW).await;
        first.shutdown().await;
        let wrong = Import::new("paymets", this.calls.of("orders")).contract::<PaymentsApi>();
        let wrong = this.start(orders(FLOW, wrong), "/data").await;
        wrong.import("paymets").hand_over("/backups", &[]).await.expect("handed over");
        wrong.shutdown().await;
        let orders = this.orders().await;
        let again = orders.import("payments").hand_over("/backups", &[]).await;
        assert!(refusal(again).contains("handed over to `paymets` in backup 1"));
        let payments = this.payments().await;
        payments.resume_restored().await.expect("resumed");
        orders.send(Charge { cents: 3 }).await.expect("it runs");
        host.advance(5 * MINUTE).await;
        let sum = async |node| charges(node).await.iter().sum::<i64>();
        assert_eq!((sum(&orders).await, sum(&payments).await), (142, 142));
    });
}

#[test]
fn steps_do_not_wait_for_a_first_read_after_a_move() {
    run(1, async |host| {
        let (this, first) = Move::begin(&host, FLOW).await;
        first.shutdown().await;
        let import = import(&this.calls, "orders").events::<(Signed,)>().from_now();
        let orders = this.start(orders(FLOW, import), "/data").await;
        orders.import("payments").hand_over("/backups", &[]).await.expect("handed over");
        let payments = this.payments().await;
        payments.resume_restored().await.expect("resumed");
        let before = charges(&payments).await.len();
        assert!(orders.send(Flow).key("new").deadline(10 * SECOND).await.is_err());
        assert_eq!(charges(&payments).await[before..], [1]);
    });
}

#[test]
fn an_event_that_one_side_reads_and_only_the_other_records_stops_the_calls() {
    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "order.noted", stream = Note, key = id)]
    struct Noted {
        id: u32,
    }
    #[derive(Clone, Default)]
    struct Note;
    #[aggregate(name = "note")]
    impl Note {
        fn noted(&mut self, _event: &Noted) {}
    }
    run(1, async |host| {
        let (this, first) = Move::begin(&host, FLOW).await;
        first.import("payments").hand_over("/backups", &[]).await.expect("handed over");
        first.shutdown().await;
        let reader = |import| orders(FLOW, import).aggregate::<Account>();
        let lacking = import(&this.calls, "orders").events::<(Charged,)>();
        let lacking = this.start(reader(lacking), "/data").await;
        this.restore().await;
        let payments = with_payments(Catga::builder()).aggregate::<Note>();
        let payments = this.start(payments.export(export(&this.calls)), "/payments").await;
        payments.resume_restored().await.expect("resumed");
        // Nothing is copied or called before the import has all that is exported.
        assert!(fault(lacking.send(Charge { cents: 1 }).await).message().contains("`pay.signed`"));
        lacking.shutdown().await;
        let import = import(&this.calls, "orders").events::<(Charged, Signed)>();
        let orders = this.start(reader(import), "/data").await;
        let objection = async || {
            host.advance(2 * MINUTE).await;
            why_refused(&orders).await
        };
        // A send that was handed over closes an account.
        let first = objection().await;
        assert!(first.contains("this application reads `pay.closed`"), "{first}");
        assert!(orders.health().degraded.concat().contains("`pay.closed`"));

        orders.publish(Noted { id: 1 }).await.expect("recorded");
        assert!(objection().await.contains("`payments` reads `order.noted`"));
        // An event of both sides is none that a side has lost.
        payments.publish(Noted { id: 2 }).await.expect("recorded");
        assert_eq!(objection().await, first);
        orders.shutdown().await;

        let declared = crate::fixture::import(&this.calls, "orders").events::<(Charged, Signed)>();
        let orders = this.start(reader(declared.recorded_by_both::<(Closed,)>()), "/data").await;
        host.advance(2 * MINUTE).await;
        orders.send(Charge { cents: 1 }).await.expect("it runs");
    });
}

#[test]
fn a_hand_over_after_which_a_reader_would_miss_events_is_refused() {
    #[derive(Default, Serialize, Deserialize)]
    struct Closings(u64);
    #[projection(name = "closings")]
    impl Closings {
        fn closed(&mut self, _event: &Closed) {
            self.0 += 1;
        }
    }
    struct Reports;
    #[service]
    impl Reports {
        async fn count(&self, _query: CountClosings) -> Answer<()> {
            Ok(())
        }
    }
    #[derive(Query, Serialize, Deserialize)]
    #[query(name = "closings.count", reply = ())]
    struct CountClosings {}

    run(1, async |host| {
        let (this, first) = Move::begin(&host, FLOW).await;
        first.shutdown().await;
        let reader = |import| {
            orders(FLOW, import).service(|n| {
                n.projection::<Closings>();
                Reports
            })
        };
        let without_events = || import(&this.calls, "orders");
        for lacking in [without_events(), without_events().events::<(Charged,)>()] {
            let lacking = this.start(reader(lacking), "/data").await;
            let why = refusal(lacking.import("payments").hand_over("/backups", &[]).await);
            assert!(why.contains("this application reads `pay.closed`"), "{why}");
            lacking.shutdown().await;
        }

        let whole = import(&this.calls, "orders").events::<(Charged, Closed)>();
        let whole = this.start(reader(whole), "/data").await;
        whole.import("payments").hand_over("/backups", &[]).await.expect("handed over");
    });
}

#[test]
fn a_hand_over_passes_once_the_events_of_an_unimported_aggregate_are_declared_as_those_of_both() {
    run(1, async |host| {
        let (this, first) = Move::begin(&host, FLOW).await;
        first.shutdown().await;
        let reader = |import| orders(FLOW, import).aggregate::<Account>();
        let silent = this.start(reader(import(&this.calls, "orders")), "/data").await;
        let why = refusal(silent.import("payments").hand_over("/backups", &[]).await);
        assert!(why.contains("`.recorded_by_both::<"), "{why}");
        silent.shutdown().await;

        let declared =
            import(&this.calls, "orders").recorded_by_both::<(Charged, Signed, Closed)>();
        let declared = this.start(reader(declared), "/data").await;
        declared.import("payments").hand_over("/backups", &[]).await.expect("handed over");
    });
}

#[test]
fn a_second_restore_of_the_hand_over_repeats_no_job() {
    // Here the sagas move, and payments stay.
    run(1, async |host| {
        let (this, first) = Move::begin(&host, FLOW).await;
        first.shutdown().await;
        let rest = with_payments(Catga::builder()).export(export(&this.calls));
        let rest = this
            .start(rest.import(Import::new("orders", this.calls.of("payments"))), "/data")
            .await;
        rest.import("orders").hand_over("/backups", &[]).await.expect("handed over");
        let machine: std::sync::Arc<dyn catga_host::Host> = this.machines.host(0).clone();
        for dir in ["/lost", "/again"] {
            let latest = catga::tools::Which::Latest;
            catga::tools::restore_on(&machine, "/backups", latest, dir, "node1")
                .await
                .expect("restored");
            let moved = this.start(orders(FLOW, import(&this.calls, "orders")), dir).await;
            moved.resume_restored().await.expect("resumed");
            let answer = moved.send(Flow).key("k").deadline(5 * MINUTE).await;
            assert_eq!(answer, Err(Declined::Closed.into()));
            moved.shutdown().await;
        }
        assert_eq!(charges(&rest).await.iter().filter(|it| [2, -1].contains(it)).count(), 2);
    });
}

#[test]
fn a_new_application_without_its_data_neither_copies_nor_calls() {
    for stage in ["before the hand-over", "before the restore", "after the move"] {
        run(1, async |host| {
            let (this, first) = Move::begin(&host, FLOW).await;
            first.shutdown().await;
            let back = Export::new().contract::<DeskApi>().caller("payments");
            let desk = orders(FLOW, import(&this.calls, "orders").events::<(Charged,)>());
            let desk = this.start(desk.export(back.over(this.calls.of("orders"))), "/data").await;
            let payments = || {
                let back = Import::new("orders", this.calls.of("payments")).contract::<DeskApi>();
                with_payments(Catga::builder()).export(export(&this.calls)).import(back)
            };
            if stage != "before the hand-over" {
                desk.import("payments").hand_over("/backups", &[]).await.expect("handed over");
            }
            if stage == "after the move" {
                this.restore().await;
                let right = this.start(payments(), "/payments").await;
                right.resume_restored().await.expect("resumed");
                right.send(Transact::SendCharge(1)).await.expect("it runs");
                right.shutdown().await;
            }
            let empty = this.start(payments(), "/empty").await;
            let refused = fault(empty.send(Transact::SendCharge(1)).await);
            assert!(refused.message().contains("has the earlier work"), "{stage}: {refused}");
        });
    }
}

contract! { DeskApi: Transact }

#[test]
fn a_backup_on_which_the_monolith_has_started_is_not_resumed_as_the_new_application() {
    run(1, async |host| {
        let (this, first) = Move::begin(&host, FLOW).await;
        first.import("payments").hand_over("/backups", &[]).await.expect("handed over");
        this.restore().await;
        this.start(Move::monolith(FLOW), "/payments").await.shutdown().await;
        let payments = with_payments(Catga::builder()).export(export(&this.calls));
        let resumed = this.start(payments, "/payments").await.resume_restored().await;
        assert!(resumed.expect_err("it is refused").message().contains("restore the backup"));
    });
}

/// The hand-over has made its backup, which payments have restored, and has not recorded that.
async fn interrupted(host: &std::sync::Arc<catga_testkit::VirtualHost>) -> (Move, Node) {
    let (this, first) = Move::begin(host, FLOW).await;
    let disk = this.machines.host(0).disk();
    let is_written = || disk.paths().iter().any(|it| it.ends_with("00000001.backup"));
    let written = async {
        while !is_written() {
            tokio::time::sleep(Duration::from_micros(100)).await;
        }
    };
    let import = first.import("payments");
    tokio::select! {
        biased;
        () = written => {}
        done = import.hand_over("/backups", &[]) => panic!("{done:?}"),
    }
    first.shutdown().await;
    this.restore().await;
    let payments = with_payments(Catga::builder()).export(export(&this.calls));
    let payments = this.start(payments, "/payments").await;
    payments.resume_restored().await.expect("resumed");
    (this, payments)
}

#[test]
fn an_interrupted_hand_over_counts_once_its_backup_has_answered() {
    run(1, async |host| {
        let (this, _payments) = interrupted(&host).await;
        let orders = this.orders().await;
        orders.send(Charge { cents: 3 }).await.expect("it runs");
        orders.resume_restored().await.expect("resumed");
        host.advance(5 * MINUTE).await;
        assert!(orders.sends().list("", 9).await.expect("listed").items.is_empty());
        orders.shutdown().await;
        let monolith = this.machines.assign(0, Move::monolith(FLOW)).data_dir("/data");
        let refused = Box::pin(monolith.start()).await.expect_err("it does not start");
        assert!(refused.to_string().contains("has handed that module over"), "{refused}");
    });
}

#[test]
fn the_backup_of_an_interrupted_hand_over_is_void_once_the_module_has_run_again() {
    run(1, async |host| {
        let (this, _payments) = interrupted(&host).await;
        this.start(Move::monolith(FLOW), "/data").await.shutdown().await;
        let why = why_refused(&this.orders().await).await;
        assert!(why.contains("was not restored from the backup"), "{why}");
    });
}

#[test]
fn an_application_that_starts_before_the_hand_over_is_not_called_until_it_is_accepted() {
    run(1, async |host| {
        let (this, first) = Move::begin(&host, FLOW).await;
        first.shutdown().await;
        let orders = this.start(orders(FLOW, import(&this.calls, "orders")), "/data").await;
        let payments = with_payments(Catga::builder()).export(export(&this.calls));
        let empty = this.start(payments, "/empty").await;
        host.advance(5 * MINUTE).await;
        assert!(why_refused(&orders).await.contains("has run in this journal"));
        assert!(orders.health().degraded.concat().contains("imports hand-over"));
        assert_eq!(charges(&empty).await, [0; 0]);
        let removed = orders.remove_subscriber("of-payments").await.expect_err("refused");
        assert!(removed.message().contains("imports hand-over"), "{removed}");
        orders.import("payments").resume().await.expect("accepted");
        orders.send(Charge { cents: 3 }).await.expect("it runs");
    });
}

#[test]
fn a_monolith_that_is_restored_from_the_hand_over_ends_the_moved_jobs() {
    run(1, async |host| {
        let (this, first) = Move::begin(&host, FLOW).await;
        first.import("payments").hand_over("/backups", &[]).await.expect("handed over");
        first.shutdown().await;
        let payments = this.payments().await;
        payments.resume_restored().await.expect("resumed");
        let machine: std::sync::Arc<dyn catga_host::Host> = this.machines.host(0).clone();
        let latest = catga::tools::Which::Latest;
        catga::tools::restore_on(&machine, "/backups", latest, "/again", "node1")
            .await
            .expect("restored");
        let import = import(&this.calls, "orders").events::<(Charged,)>();
        let orders = this.start(orders(FLOW, import), "/again").await;
        orders.resume_restored().await.expect("resumed");
        host.advance(5 * MINUTE).await;
        let findings = orders.health().findings;
        assert!(
            findings
                .iter()
                .all(|it| !["restored-jobs-held", "rehearsal-failed"].contains(&it.code)),
            "{findings:?}"
        );
    });
}

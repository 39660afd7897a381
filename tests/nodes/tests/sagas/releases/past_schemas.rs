//! A release counts in cents where the former one has stored euros.

use catga::Builder;
use catga::errors::Outcome;
use catga_host::Host;
use catga_tests::TestCluster;
use catga_tests::office::*;

/// Defines `Order`, `Pay` and their service, with an amount in the field `$unit`.
macro_rules! release {
    ($unit:ident, $euro:literal, order($($order:tt)*), pay($($pay:tt)*)) => {
        #[derive(Command, Serialize, Deserialize)]
        #[command(name = "order", reply = u64, error = Refused, $($order)*)]
        pub(super) struct Order {
            pub(super) $unit: u64,
        }

        #[derive(Command, Serialize, Deserialize)]
        #[command(name = "pay", reply = u64, error = Refused, $($pay)*)]
        pub(super) struct Pay {
            pub(super) $unit: u64,
        }

        pub(super) struct Till;

        #[service]
        impl Till {
            /// An order of one euro ends at once, one of three is refunded after its sleep, and one of six goes on
            /// as one of seven.
            async fn order(&self, cmd: Order, saga: &Saga) -> Answer<u64, Refused> {
                if cmd.$unit == 6 * $euro {
                    return saga.again(Order { $unit: 7 * $euro }).await;
                }
                let refund = Pay { $unit: 10 * cmd.$unit };
                let paid = saga.send(Pay { $unit: cmd.$unit }).compensate(refund).await?;
                if paid != $euro {
                    saga.sleep(10 * MINUTE).await;
                }
                if paid == 3 * $euro { Err(Refused::Always.into()) } else { Ok(paid) }
            }

            async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<u64, Refused> {
                tx.send(note(&format!("{} {}", cmd.$unit, stringify!($unit))));
                Ok(cmd.$unit)
            }
        }
    };
}

mod old {
    use super::*;

    release!(euros, 1, order(), pay());
}

mod new {
    use catga::Past;

    use super::*;

    release!(
        cents,
        100,
        order(version = 2, past = OrderV1, past_reply = OrderedV1),
        pay(version = 2, past = PayV1, past_reply = PaidV1)
    );

    #[derive(Past, Deserialize)]
    #[past(name = "order", version = 1)]
    struct OrderV1 {
        euros: u64,
    }

    #[derive(Past, Deserialize)]
    #[past(name = "order", version = 1)]
    struct OrderedV1(u64);

    #[derive(Past, Deserialize)]
    #[past(name = "pay", version = 1)]
    struct PayV1 {
        euros: u64,
    }

    #[derive(Past, Deserialize)]
    #[past(name = "pay", version = 1)]
    struct PaidV1(u64);

    impl From<OrderV1> for Order {
        fn from(past: OrderV1) -> Self {
            Self { cents: past.euros * 100 }
        }
    }

    impl From<PayV1> for Pay {
        fn from(past: PayV1) -> Self {
            Self { cents: past.euros * 100 }
        }
    }

    impl From<OrderedV1> for u64 {
        fn from(past: OrderedV1) -> Self {
            past.0 * 100
        }
    }

    impl From<PaidV1> for u64 {
        fn from(past: PaidV1) -> Self {
            past.0 * 100
        }
    }
}

/// `pay` in its version 2, as a build records it that stores no versions for steps and replies.
mod unversioned {
    use super::*;

    #[derive(Serialize, Deserialize)]
    pub(super) struct Pay {
        pub(super) cents: u64,
    }

    impl catga::Message for Pay {
        const NAME: &'static str = "pay";
        const VERSION: u32 = 0;
        type Format = catga::MessagePack;
    }

    impl catga::plumbing::Request for Pay {
        type Kind = catga_vocabulary::CommandKind;
        type Reply = u64;
        type Error = Refused;
    }

    impl Command for Pay {}

    pub(super) struct Till;

    #[service]
    impl Till {
        async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<u64, Refused> {
            tx.send(note("paid"));
            Ok(cmd.cents)
        }
    }
}

/// `pay` in its version 3, whose reply no other version decodes.
mod third {
    use catga::Past;

    use super::*;

    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "pay", version = 3, reply = Paid, error = Refused, past = PayV2, past_reply = PaidV2)]
    pub(super) struct Pay {
        pub(super) mills: u64,
    }

    #[derive(Serialize, Deserialize)]
    pub(super) struct Paid {
        pub(super) mills: u64,
    }

    #[derive(Past, Deserialize)]
    #[past(name = "pay", version = 2)]
    struct PayV2 {
        cents: u64,
    }

    #[derive(Past, Deserialize)]
    #[past(name = "pay", version = 2)]
    struct PaidV2(u64);

    impl From<PayV2> for Pay {
        fn from(past: PayV2) -> Self {
            Self { mills: past.cents * 10 }
        }
    }

    impl From<PaidV2> for Paid {
        fn from(past: PaidV2) -> Self {
            Self { mills: past.0 * 10 }
        }
    }

    pub(super) struct Till;

    #[service]
    impl Till {
        async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<Paid, Refused> {
            tx.send(note("paid again"));
            Ok(Paid { mills: cmd.mills })
        }
    }
}

#[test]
fn inputs_steps_replies_compensations_and_sends_are_upcast() {
    run(1, async |host| {
        let function = function!(|_, _, _| REFUSED);
        let mut app =
            TestApp::start_with(&host, function, |node| node.service(|_| old::Till)).await;
        for euros in [1, 2, 3, 6] {
            let _ =
                app.node().send(old::Order { euros }).key(euros.to_string()).deadline(SECOND).await;
        }
        app.transact(|tx| _ = tx.send(old::Pay { euros: 4 }).after(MINUTE)).await.expect("sent");
        app.configure = |node| node.service(|_| new::Till);
        app.release(function).await;
        assert_eq!(app.node().health().degraded, [""; 0]);
        let status = app.node().saga::<new::Order>("1").status().await.expect("it exists");
        assert_eq!(status.input_of::<new::Order>().expect("upcast").cents, 100);
        assert_eq!(status.answer_of::<new::Order>(), Some(Ok(100)));
        // The saga 5 is new: its replies must not be upcast when it wakes.
        for (euros, answer) in [
            (1, Ok(100)),
            (2, Ok(200)),
            (3, Err(Refused::Always.into())),
            (5, Ok(500)),
            (6, Ok(700)),
        ] {
            let order = app.node().send(new::Order { cents: euros * 100 });
            assert_eq!(order.key(euros.to_string()).deadline(HOUR).await, answer);
        }
        let notes =
            ["1 euros", "2 euros", "3 euros", "7 euros", "400 cents", "3000 cents", "500 cents"];
        let mut recorded = app.notes().await;
        recorded.sort_by_key(|text| notes.iter().position(|known| known == text));
        assert_eq!(recorded, notes);
        let other = app.node().send(new::Order { cents: 700 }).key("6").await;
        assert_eq!(fault_of(other).0, FaultCode::PayloadMismatch);
    });
}

fn fault_of(answer: Answer<u64, Refused>) -> (FaultCode, Outcome) {
    let failure = answer.expect_err("it fails");
    let fault = failure.fault().expect("a fault");
    (fault.code(), fault.outcome())
}

#[test]
fn a_reply_without_a_version_is_upcast_only_if_its_schema_is_certain() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let cents = saga.send(unversioned::Pay { cents: 100 }).await?;
            saga.sleep(10 * MINUTE).await;
            Ok(cents.to_string())
        });
        let configure = |node: Builder| node.service(|_| unversioned::Till);
        let mut app = TestApp::start_with(&host, function, configure).await;
        app.begin().await;
        // The recorded 100 may be euros or cents.
        app.configure = |node| node.service(|_| new::Till);
        app.release(function!(|saga, _, _| {
            Ok(saga.send(new::Pay { cents: 100 }).await?.to_string())
        }))
        .await;
        app.pass(10 * MINUTE).await;
        app.assert_blocked(SagaState::Paused, "has no version").await;
        app.configure = |node| node.service(|_| third::Till);
        app.release(function!(|saga, _, _| {
            Ok(saga.send(third::Pay { mills: 1000 }).await?.mills.to_string())
        }))
        .await;
        assert_eq!(app.answer().await, ok("1000"));
        assert_eq!(app.notes().await, ["paid"]);
    });
}

#[test]
fn a_renamed_step_is_found_by_its_upcast_compensation() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            saga.run("book", || partner.call("book")).compensate(old::Pay { euros: 1 }).await?;
            saga.sleep(MINUTE).await;
            ok("")
        });
        let mut app =
            TestApp::start_with(&host, function, |node| node.service(|_| old::Till)).await;
        app.begin().await;
        app.configure = |node| node.service(|_| new::Till);
        app.release(function!(|saga, partner, _| {
            saga.run("reserve", || partner.call("book")).compensate(new::Pay { cents: 100 }).await
        }))
        .await;
        app.assert_blocked(SagaState::Paused, "has the same compensation as the recorded step")
            .await;
        assert_eq!(app.partner.calls(), ["book"]);
    });
}

#[test]
fn nodes_without_the_handler_join_a_saga_of_another_version_or_know_that_they_cannot() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let office =
            Office { partner: Partner::new(&host), function: function!(|_, _, _| REFUSED) };
        let worker = Catga::builder().service(|_| office).service(|_| new::Till).balanced();
        let _worker = cluster.start(0, worker).await;
        let older = cluster.start(1, Catga::builder().remote::<old::Order>()).await;
        let newer = cluster.start(2, Catga::builder().remote::<new::Order>()).await;
        host.sleep(2 * SECOND).await;
        let unreadable = (FaultCode::Unreadable, Outcome::Unknown);
        // The reply is in cents.
        assert_eq!(fault_of(older.send(old::Order { euros: 1 }).key("old").await), unreadable);
        assert_eq!(newer.send(new::Order { cents: 100 }).key("old").await, Ok(100));
        // So is the input.
        assert_eq!(newer.send(new::Order { cents: 100 }).key("new").await, Ok(100));
        assert_eq!(fault_of(older.send(old::Order { euros: 1 }).key("new").await), unreadable);
    });
}

#[test]
fn a_retry_of_a_forgotten_saga_in_a_new_shape_is_not_told_to_use_a_new_key() {
    run(1, async |host| {
        let function = function!(|_, _, _| REFUSED);
        let configure = |node: Builder| {
            let mut limits = catga::Limits::default();
            limits.ended_sagas = 24 * HOUR;
            node.limits(limits).service(|_| old::Till)
        };
        let mut app = TestApp::start_with(&host, function, configure).await;
        assert_eq!(app.node().send(old::Order { euros: 1 }).key("1").await, Ok(1));
        app.pass(2 * 24 * HOUR).await;
        app.configure = |node| node.service(|_| new::Till);
        app.release(function).await;
        let retry = app.node().send(new::Order { cents: 100 }).key("1").await;
        assert_eq!(fault_of(retry), (FaultCode::Unreadable, Outcome::Unknown));
        assert_eq!(app.notes().await, ["1 euros"]);
    });
}

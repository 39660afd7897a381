//! Events that are copied from another application.

use catga::PersonErased;
use catga_tests::TestCluster;

use crate::fixture::*;

async fn publish(shop: &Shop, account: u32, cents: i64) {
    shop.node(PAYMENTS).publish(Charged { account, cents }).await.expect("recorded");
}

#[test]
fn each_event_is_copied_once_and_in_order_with_its_caller() {
    run(1, async |host| {
        let mut shop = Shop::new(&host, function!(|_| Ok(0)));
        shop.has_tenants = true;
        shop.restart(PAYMENTS).await;
        shop.node(PAYMENTS)
            .send(Charge { cents: 1 })
            .principal("ann")
            .tenant("acme")
            .await
            .expect("charged");
        shop.disturb(|it| (it.lost_responses, it.doubled, it.delay) = (0.2, 0.5, SECOND));
        for cents in 2..=100 {
            if cents % 10 == 2 {
                shop.restart(ORDERS).await;
            }
            publish(&shop, 1, cents).await;
        }
        shop.assert_charges(ORDERS, &Vec::from_iter(1..=100)).await;
        let first = async |it| {
            shop.node(it)
                .events()
                .all_tenants()
                .of::<Charged>()
                .page(1)
                .await
                .expect("read")
                .events
                .remove(0)
                .meta
        };
        let (copy, source) = (first(ORDERS).await, first(PAYMENTS).await);
        assert_eq!(
            (copy.at, copy.principal, copy.tenant),
            (source.at, source.principal, source.tenant)
        );
    });
}

#[test]
fn the_copy_of_an_imported_event_ends_no_wait() {
    run(1, async |host| {
        let function = function!(|saga| Ok(saga.next::<Charged>(&1).await?.cents));
        let shop = Shop::start(&host, function).await;
        shop.assert_running_for(SECOND).await;
        let append = shop.node(PAYMENTS).append([Charged { account: 1, cents: 1 }]);
        append.original_time(Timestamp::from_millis(1)).await.expect("imported");
        publish(&shop, 1, 2).await;
        assert_eq!(shop.flow(MINUTE).await, Ok(2));
        shop.assert_charges(ORDERS, &[1, 2]).await;
    });
}

#[test]
fn a_copy_from_now_has_the_event_of_the_first_step() {
    let function = function!(|saga| {
        saga.send(Charge { cents: 5 }).await?;
        Ok(saga.next::<Charged>(&1).await?.cents)
    });
    run(1, async |host| {
        let mut shop = Shop::new(&host, function);
        shop.configure = |import| import.events::<(Charged,)>().from_now();
        shop.restart(PAYMENTS).await;
        publish(&shop, 1, 1).await;
        shop.power_cut(PAYMENTS).await;
        shop.restart(ORDERS).await;
        shop.assert_running_for(MINUTE).await;
        shop.restart(PAYMENTS).await;
        assert_eq!(shop.flow(MINUTE).await, Ok(5));
        shop.assert_charges(ORDERS, &[5]).await;
    });
}

#[test]
fn a_copy_from_now_begins_at_the_same_event_after_a_restore() {
    let function = function!(|saga| {
        saga.send(Charge { cents: 5 }).await?;
        Ok(saga.next::<Charged>(&1).await?.cents)
    });
    run(1, async |host| {
        let mut shop = Shop::new(&host, function);
        shop.configure = |import| import.events::<(Charged,)>().from_now();
        shop.restart(ORDERS).await;
        shop.assert_running_for(SECOND).await;
        shop.back_up(ORDERS).await;
        shop.restart(PAYMENTS).await;
        assert_eq!(shop.flow(MINUTE).await, Ok(5));
        shop.restore(ORDERS).await;
        shop.node(ORDERS).resume_restored().await.expect("resumed");
        assert_eq!(shop.flow(MINUTE).await, Ok(5));
        shop.assert_charges(ORDERS, &[5]).await;
        shop.assert_charges(PAYMENTS, &[5]).await;
    });
}

#[test]
fn the_private_end_of_a_stream_ends_a_wait() {
    run(1, async |host| {
        let function = function!(|saga| Ok(i64::from(
            fault(saga.next::<Charged>(&3).await.map_err(Failure::<Declined>::Fault)).code()
                == FaultCode::StreamEnded
        )));
        let shop = Shop::start(&host, function).await;
        publish(&shop, 3, 1).await;
        shop.assert_charges(ORDERS, &[1]).await;
        shop.assert_running_for(SECOND).await;
        shop.node(PAYMENTS).send(Close(3)).await.expect("closed");
        assert_eq!(shop.flow(SECOND).await, Ok(1));
        assert!(
            shop.node(ORDERS)
                .events()
                .of::<Closed>()
                .page(1)
                .await
                .expect("read")
                .events
                .is_empty()
        );
    });
}

#[test]
fn a_source_forgets_nothing_that_an_importer_lacks_until_an_operator_says_so() {
    run(1, async |host| {
        let mut shop = Shop::without_saga(&host).await;
        shop.power_cut(ORDERS).await;
        publish(&shop, 3, 1).await;
        shop.node(PAYMENTS).send(Close(3)).await.expect("closed");
        shop.pass(10 * MINUTE).await;
        assert_eq!(charges(shop.node(PAYMENTS)).await, [1]);
        assert_eq!(shop.node(PAYMENTS).exports().importers().await.expect("listed")[0].0, "orders");
        shop.node(PAYMENTS).exports().forget("orders").await.expect("forgotten");
        shop.assert_charges(PAYMENTS, &[]).await;

        publish(&shop, 1, 2).await;
        shop.restart(ORDERS).await;
        shop.assert_finds(ORDERS, "has forgotten events").await;
        shop.node(ORDERS).import("payments").resume().await.expect("resumed");
        shop.assert_charges(ORDERS, &[2]).await;
    });
}

#[test]
fn an_ended_copy_is_forgotten_if_the_import_says_so() {
    run(1, async |host| {
        let mut shop = Shop::without_saga(&host).await;
        shop.configure = |import| import.events::<(Charged,)>().ended("1m");
        shop.restart(ORDERS).await;
        publish(&shop, 3, 1).await;
        shop.node(PAYMENTS).send(Close(3)).await.expect("closed");
        shop.assert_charges(ORDERS, &[1]).await;
        shop.pass(2 * MINUTE).await;
        shop.assert_charges(ORDERS, &[]).await;
        shop.assert_charges(PAYMENTS, &[]).await;
    });
}

#[test]
fn personal_data_is_decrypted_by_its_owner_until_it_erases_the_person() {
    run(1, async |host| {
        let mut shop = Shop::without_saga(&host).await;
        shop.configure = |import| import.events::<(Signed,)>().erase_with_source();
        shop.restart(ORDERS).await;
        // It crosses in several parts.
        let name = "Ann ".repeat(200_000);
        shop.node(PAYMENTS).send(Sign(name.clone())).await.expect("signed");
        shop.pass(SECOND).await;
        let (orders, payments) = (shop.node(ORDERS), shop.node(ORDERS).import("payments"));
        let signed: Signed = orders.events().of::<Signed>().page(1).await.expect("read").events[0]
            .decode()
            .expect("decoded");
        assert!(payments.decrypt(&signed.name).await == Ok(Some(name)));
        assert!(orders.people().decrypt(&signed.name).await.is_err());

        shop.node(PAYMENTS).people().erase("ann", "asked").await.expect("erased");
        assert_eq!(payments.decrypt(&signed.name).await, Ok(None));
        shop.pass(SECOND).await;
        assert_eq!(
            orders.events().of::<PersonErased>().page(2).await.expect("read").events.len(),
            1
        );
    });
}

#[test]
fn a_source_in_memory_that_starts_again_is_a_finding_and_is_copied_anew() {
    run(1, async |host| {
        let mut shop = Shop::new(&host, function!(|_| Ok(0)));
        shop.restart(ORDERS).await;
        for cents in [1, 2] {
            let payments =
                Catga::builder().host(host.clone()).service(|_| Payments(Default::default()));
            let payments = payments.export(export(&shop.calls)).start().await.expect("it starts");
            payments.publish(Charged { account: 1, cents }).await.expect("recorded");
            shop.assert_charges(ORDERS, &Vec::from_iter(1..=cents)).await;
            payments.shutdown().await;
        }
        shop.assert_finds(ORDERS, "has started again").await;
    });
}

#[test]
fn a_node_of_the_source_that_is_cut_off_does_not_hide_new_events() {
    run(1, async |host| {
        let (cluster, mut shop) =
            (TestCluster::on_raft(&host, 1, 3), Shop::new(&host, function!(|_| Ok(0))));
        let builder = |number| {
            let builder = Catga::builder().service(|_| Payments(Default::default()));
            if number == 2 { builder.export(export(&shop.calls)) } else { builder }
        };
        let _nodes = cluster.start_all(builder).await;
        shop.restart(ORDERS).await;
        shop.pass(SECOND).await;
        cluster.isolate(2);
        shop.assert_finds(ORDERS, "may lag").await;
    });
}

#[test]
fn an_error_that_quotes_imported_data_does_not_outlast_the_erasure() {
    struct Mailer(catga::applications::ImportHandle);
    #[service]
    impl Mailer {
        #[subscriber(name = "mail", each = "cluster", from = "start", on_failure = "pass")]
        async fn mail(&self, event: &Signed) -> Result<(), Fault> {
            let name = self.0.decrypt(&event.name).await?.unwrap_or_default();
            Err(Fault::invalid(format!("{name} has no address")))
        }

        #[subscriber(name = "book", each = "cluster", from = "start", on_failure = "pass")]
        async fn book(&self, event: &Charged) -> Result<(), Fault> {
            Err(Fault::invalid(format!("account {} is closed", event.account)))
        }
    }
    for (has_keys, has_erasures) in [(false, false), (false, true), (true, false), (true, true)] {
        run(1, async |host| {
            let mut shop = Shop::new(&host, function!(|_| Ok(0)));
            shop.restart(PAYMENTS).await;
            shop.node(PAYMENTS).send(Sign("Ann".to_owned())).await.expect("signed");
            let import = import(&shop.calls, "orders").events::<(Signed, Charged)>();
            let mut builder = Catga::builder().service(|it| Mailer(it.import("payments")));
            builder =
                builder.import(if has_erasures { import.erase_with_source() } else { import });
            if has_keys {
                builder =
                    builder.personal_data(catga::RootKeys::parse(&"7".repeat(64)).expect("a key"));
            }
            let node =
                Box::pin(shop.machines.assign(ORDERS, builder).start()).await.expect("it starts");
            let error_of = async |subscriber: &str| {
                shop.pass(MINUTE).await;
                let mut letters =
                    node.letters().with_source(subscriber).all().await.expect("listed");
                letters.pop().expect("a dead letter").error
            };

            let is_erasable = has_keys && has_erasures;
            let error = error_of("mail").await;
            assert!(error.contains(FaultCode::InvalidMessage.as_str()), "{error}");
            assert_eq!(error.contains("Ann has no address"), is_erasable, "{error}");
            assert_eq!(error.contains("`.erase_with_source()`"), !is_erasable, "{error}");

            publish(&shop, 1, 5).await;
            let unrelated = error_of("book").await;
            assert!(unrelated.contains("account 1 is closed"), "{unrelated}");

            shop.node(PAYMENTS).people().erase("ann", "asked").await.expect("erased");
            let error = error_of("mail").await;
            assert!(!error.contains("Ann has no address"), "{error}");
        });
    }
}

/// Copies a charge, after a signature that is not imported if `has_gap`. Then stops the importer, whose next release
/// imports signatures too.
async fn before_signatures(
    host: &std::sync::Arc<catga_testkit::VirtualHost>,
    has_gap: bool,
) -> Shop {
    let mut shop = Shop::without_saga(host).await;
    if has_gap {
        shop.node(PAYMENTS).send(Sign("Ann".to_owned())).await.expect("signed");
    }
    // The end of a stream is copied with any type of its aggregate, and is no gap.
    shop.node(PAYMENTS).publish(Closed { account: 9 }).await.expect("recorded");
    shop.node(PAYMENTS).send(Close(9)).await.expect("closed");
    shop.node(PAYMENTS).send(Charge { cents: 1 }).await.expect("charged");
    shop.assert_charges(ORDERS, &[1]).await;
    shop.power_cut(ORDERS).await;
    shop.configure = |import| import.events::<(Charged, Signed)>();
    shop
}

#[test]
fn a_type_that_is_imported_after_its_first_events_is_refused_unless_it_begins_now() {
    for has_gap in [true, false] {
        run(1, async |host| {
            let mut shop = before_signatures(&host, has_gap).await;
            let started = shop.try_start(ORDERS).await;
            assert_eq!(started.is_err(), has_gap);
            if let Err(why) = started {
                assert!(why.to_string().contains("adds the events `pay.signed`"), "{why}");
                shop.configure =
                    |import| import.events::<(Charged,)>().events_from_now::<(Signed,)>();
                shop.restart(ORDERS).await;
            }
            shop.node(PAYMENTS).send(Sign("Bob".to_owned())).await.expect("signed");
            shop.pass(10 * SECOND).await;
            let signed = shop.node(ORDERS).events().of::<Signed>().page(9).await.expect("a page");
            assert_eq!((signed.events.len(), shop.node(ORDERS).health().findings), (1, vec![]));
        });
    }
}

#[test]
fn a_copy_does_not_go_on_with_a_gap_that_the_start_could_not_see() {
    run(1, async |host| {
        let mut shop = before_signatures(&host, true).await;
        shop.power_cut(PAYMENTS).await;
        shop.restart(ORDERS).await;
        shop.restart(PAYMENTS).await;
        shop.node(PAYMENTS).send(Charge { cents: 2 }).await.expect("charged");
        shop.pass(5 * MINUTE).await;
        let reasons = shop.node(ORDERS).health().degraded.concat();
        assert!(reasons.contains("`.events_from_now::<"), "{reasons}");
        assert_eq!(charges(shop.node(ORDERS)).await, [1]);
    });
}

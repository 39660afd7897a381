//! Commands and queries that a program sends to another application itself.

use std::sync::atomic::Ordering;

use catga::{Call, Layer, Settled};
use catga_host::Host;

use crate::fixture::*;

async fn with_tenants(mut shop: Shop) -> Shop {
    shop.has_tenants = true;
    shop.restart(PAYMENTS).await;
    shop.restart(ORDERS).await;
    shop.pass(SECOND).await;
    shop
}

#[test]
fn a_command_takes_effect_once_however_its_messages_travel() {
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        shop.disturb(|it| {
            (it.lost_requests, it.lost_responses, it.doubled, it.delay) = (0.2, 0.2, 0.5, SECOND)
        });
        for count in 1..=30 {
            let sent = shop.node(ORDERS).send(Charge { cents: 1 }).deadline(5 * MINUTE);
            assert_eq!(sent.await, Ok(count));
        }
        let declined = shop.node(ORDERS).send(Charge { cents: 2000 }).deadline(5 * MINUTE).await;
        assert_eq!(declined, Err(Declined::TooMuch(1000).into()));
        shop.assert_charges(PAYMENTS, &[1; 30]).await;
    });
}

#[test]
fn a_key_belongs_to_its_user_its_tenant_and_its_application() {
    run(1, async |host| {
        let shop = with_tenants(Shop::new(&host, function!(|_| Ok(0)))).await;
        let tool = Catga::builder().host(host.clone()).import(import(&shop.calls, "backoffice"));
        let (tool, orders) = (tool.start().await.expect("it starts"), shop.node(ORDERS));
        let charge = |node| Node::send(node, Charge { cents: 1 }).key("k");
        for _ in 0..2 {
            assert_eq!(charge(orders).await, Ok(1));
            assert_eq!(charge(orders).principal("ann").await, Ok(2));
            assert_eq!(charge(orders).principal("ann").tenant("acme").await, Ok(3));
            assert_eq!(charge(&tool).await, Ok(4));
        }
        let other = fault(orders.send(Charge { cents: 2 }).key("k").await);
        assert_eq!(other.code(), FaultCode::PayloadMismatch);
    });
}

#[test]
fn a_blank_key_is_refused_by_the_node_that_sends_it() {
    for (sender, key) in [(ORDERS, ""), (ORDERS, " "), (PAYMENTS, " ")] {
        run(1, async |host| {
            let shop = Shop::without_saga(&host).await;
            let refusal = fault(shop.node(sender).send(Charge { cents: 1 }).key(key).await);
            assert!(refusal.message().contains("the key of `pay.charge` is blank"), "{refusal}");
            assert_eq!(charges(shop.node(PAYMENTS)).await, [0; 0]);
        });
    }
}

#[test]
fn only_a_trusted_caller_names_the_user() {
    run(1, async |host| {
        let shop = with_tenants(Shop::new(&host, function!(|_| Ok(0)))).await;
        let client = async |name| {
            let builder = Catga::builder().host(host.clone()).import(import(&shop.calls, name));
            builder.separate_tenants().start().await.expect("it starts")
        };
        let as_ann = async |node: &Node| node.ask(WhoAmI).principal("änn").tenant("acme").await;
        assert_eq!(as_ann(shop.node(ORDERS)).await.as_deref(), Ok("änn (acme)"));
        assert_eq!(shop.node(ORDERS).ask(WhoAmI).await.as_deref(), Ok("app:orders"));
        assert_eq!(as_ann(&client("backoffice").await).await.as_deref(), Ok("app:backoffice"));
        assert_eq!(fault(as_ann(&client("stranger").await).await).code(), FaultCode::Denied);
    });
}

#[test]
fn the_outcome_is_unknown_once_an_attempt_may_have_arrived() {
    run(1, async |host| {
        let mut shop = Shop::without_saga(&host).await;
        shop.disturb(|it| it.lost_responses = 1.0);
        let orders = shop.node(ORDERS).clone();
        let (lost, ()) = tokio::join!(orders.send(Charge { cents: 1 }), async {
            shop.pass(SECOND).await;
            shop.power_cut(PAYMENTS).await;
        });
        assert_eq!(fault(lost).outcome(), Outcome::Unknown);
        let began = host.now();
        let unsent = fault(orders.send(Charge { cents: 2 }).await);
        assert!(host.now() - began < SECOND, "it does not wait for a callee that stays down");
        assert_eq!(
            (unsent.code(), unsent.outcome()),
            (FaultCode::DependencyUnavailable, Outcome::NotExecuted)
        );
        shop.assert_finds(ORDERS, "no node of `payments` serves calls").await;
        shop.calls.heal();
        shop.restart(PAYMENTS).await;
        shop.assert_finds(ORDERS, "").await;
        shop.assert_charges(PAYMENTS, &[1]).await;
    });
}

#[test]
fn a_handler_without_a_tx_is_neither_run_again_nor_cut_off() {
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        assert_eq!(shop.node(ORDERS).send(Ring(8)).await, Ok(1));
        assert_eq!(fault(shop.node(ORDERS).send(Ring(2)).await).code(), FaultCode::LogUnavailable);
        assert_eq!(shop.till.rings.load(Ordering::Relaxed), 2);
        let stop = async {
            shop.pass(SECOND / 2).await;
            shop.node(PAYMENTS).shutdown().await
        };
        assert_eq!(tokio::join!(shop.node(ORDERS).send(Ring(1)), stop), (Ok(3), true));
    });
}

#[test]
fn a_transaction_neither_commands_another_application_nor_uses_its_streams() {
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        let cases = [
            (Transact::Call, "cannot call"),
            (Transact::Load, "belong to"),
            (Transact::Append, "belong to"),
        ];
        for (command, text) in cases {
            let fault = fault(shop.node(ORDERS).send(command).await);
            assert!(fault.message().contains(text), "{fault}");
        }
        let keyed = shop.node(ORDERS).send(Charge { cents: 1 }).key("k");
        let (answer, _postponed) = catga_vocabulary::CallSite::Transaction.scope(keyed).await;
        assert!(fault(answer).message().contains("cannot call"));
        assert!(shop.node(ORDERS).publish(Charged { account: 1, cents: 1 }).await.is_err());
        assert_eq!(charges(shop.node(PAYMENTS)).await, [0; 0]);
    });
}

#[test]
fn the_edge_layers_of_the_caller_wrap_an_import() {
    struct Closed;
    impl Layer for Closed {
        async fn around<C: Call>(&self, _call: C) -> C::Outcome {
            C::Outcome::fault(Fault::denied("closed"))
        }
    }
    run(1, async |host| {
        let shop = Shop::without_saga(&host).await;
        let builder =
            Catga::builder().host(host.clone()).edge(Closed).import(import(&shop.calls, "orders"));
        let node = builder.start().await.expect("it starts");
        assert_eq!(fault(node.send(Charge { cents: 1 }).await).message(), "closed");
    });
}

/// Later releases of the contract, in which a charge has euros.
mod releases {
    use catga::Past;

    use super::*;

    #[derive(Past, Deserialize)]
    #[past(name = "pay.charge", version = 1)]
    pub(super) struct ChargeV1 {
        cents: i64,
    }

    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "pay.charge", version = 2, past = ChargeV1, reply = i64, error = Declined)]
    pub(super) struct Charge {
        pub(super) euros: i64,
    }

    impl From<ChargeV1> for Charge {
        fn from(past: ChargeV1) -> Self {
            Self { euros: past.cents / 100 }
        }
    }

    contract! { pub(super) Api: Charge }

    pub(super) struct Payments;

    #[service]
    impl Payments {
        async fn charge(&self, charge: Charge) -> Reply {
            Ok(charge.euros)
        }
    }
}

#[test]
fn a_callee_upcasts_an_older_command_and_refuses_a_newer_one() {
    run(1, async |host| {
        let mut shop = Shop::without_saga(&host).await;
        let import = Import::new("payments", shop.calls.of("orders")).contract::<releases::Api>();
        let newer =
            Catga::builder().host(host.clone()).import(import).start().await.expect("it starts");
        assert_eq!(
            fault(newer.send(releases::Charge { euros: 5 }).await).code(),
            FaultCode::UpgradePending
        );
        shop.pass(SECOND).await;
        assert_eq!(newer.health().findings[0].code, "import-mismatch");

        shop.power_cut(PAYMENTS).await;
        let export = Export::new()
            .contract::<releases::Api>()
            .caller("orders")
            .over(shop.calls.of("payments"));
        let payments =
            Catga::builder().host(host.clone()).service(|_| releases::Payments).export(export);
        let _payments = payments.start().await.expect("it starts");
        assert_eq!(shop.node(ORDERS).send(Charge { cents: 500 }).await, Ok(5));
        assert_eq!(fault(shop.node(ORDERS).ask(WhoAmI).await).code(), FaultCode::NoHandler);
        shop.assert_finds(ORDERS, "does not export `pay.whoami`").await;
    });
}

//! Jobs whose handlers take long in the callee.

use futures_util::future::join_all;

use crate::fixture::*;

#[test]
fn a_saga_of_the_callee_that_ends_just_in_time_is_no_timeout_and_no_finding() {
    run(1, async |host| {
        let function = function!(|saga| {
            let transfer = saga.send(Transfer(900)).within(905 * SECOND);
            transfer.compensate(Charge { cents: -7 }).await
        });
        let shop = Shop::start(&host, function).await;
        shop.assert_running_for(SECOND).await;
        shop.pass(890 * SECOND).await;
        assert_eq!(shop.node(ORDERS).health().degraded, [""; 0]);
        assert_eq!(shop.flow(MINUTE).await, Ok(7));
    });
}

#[test]
fn steps_that_wait_for_sagas_leave_room_for_other_calls() {
    run(1, async |host| {
        let function = function!(|saga| {
            let transfers = (0..220).map(|_| saga.send(Transfer(3600)));
            Ok(join_all(transfers).await.len() as i64)
        });
        let shop = Shop::start(&host, function).await;
        for key in 0..5 {
            let flow = shop.node(ORDERS).send(Flow).key(key.to_string());
            assert!(flow.deadline(SECOND / 4).await.is_err());
        }
        for _ in 0..3 {
            shop.node(ORDERS).ask(WhoAmI).await.expect("it is not overloaded");
            shop.pass(SECOND / 2).await;
        }
    });
}

#[test]
fn a_handler_has_the_time_that_the_callee_allows() {
    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "pay.slow", reply = i64, error = Declined)]
    struct Slow;
    contract! { SlowApi: Slow }
    struct Callee;
    #[service]
    impl Callee {
        async fn slow(&self, _: Slow, tx: &mut Tx) -> Reply {
            tokio::time::sleep(Duration::from_secs(15)).await;
            tx.append(Charged { account: 1, cents: 15 });
            Ok(15)
        }
    }
    struct Caller;
    #[service]
    impl Caller {
        async fn flow(&self, _: Flow, saga: &Saga) -> Reply {
            saga.send(Slow).await
        }
    }
    run(1, async |host| {
        let (calls, mut limits) = (MemoryCalls::new(), catga::Limits::default());
        limits.deadline = MINUTE;
        let export =
            Export::new().contract::<SlowApi>().caller("orders").over(calls.of("payments"));
        let callee = Catga::builder().host(host.clone()).limits(limits).service(|_| Callee);
        let callee = Box::pin(callee.export(export).start()).await.expect("it starts");
        let import = Import::new("payments", calls.of("orders")).contract::<SlowApi>();
        let caller = Catga::builder().host(host.clone()).service(|_| Caller).import(import);
        let caller = Box::pin(caller.start()).await.expect("it starts");
        assert_eq!(caller.send(Flow).key("k").deadline(MINUTE).await, Ok(15));
        assert_eq!(charges(&callee).await, [15]);
    });
}

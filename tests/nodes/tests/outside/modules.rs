use std::sync::{Arc, Mutex};

use catga::{Call, Layer};

use crate::outside::fixture::*;

/// Notes its name for each message that it wraps.
struct Mark(&'static str, Arc<Mutex<Vec<&'static str>>>);

impl Layer for Mark {
    fn around<C: Call>(&self, call: C) -> impl Future<Output = C::Outcome> + Send {
        self.1.lock().expect("not poisoned").push(self.0);
        call.proceed()
    }
}

struct Payments(Guard);

#[service]
impl Payments {
    async fn charge(&self, _cmd: Charge) -> Answer<()> {
        Ok(self.0.call(async || Err(BankError::Down)).await?)
    }
}

struct Shipping;

#[service]
impl Shipping {
    async fn ship(&self, _cmd: ChargeBySend) -> Answer<()> {
        Ok(())
    }

    #[subscriber(name = "label", each = "node", from = "now")]
    async fn label(&self, _event: &Shipped) -> Result<(), &'static str> {
        Err("the printer is empty")
    }
}

#[test]
fn a_module_has_its_own_layers_schedules_and_line_in_the_health() {
    catga_testkit::run(1, async |host| {
        let marks = Arc::new(Mutex::new(Vec::new()));
        let take = || std::mem::take(&mut *marks.lock().expect("not poisoned"));
        let builder = Catga::builder()
            .host(host.clone())
            .layer(Mark("all", marks.clone()))
            .module("payments", |m| {
                let breaker = Breaker::new(1, HOUR);
                m.layer(Mark("payments", marks.clone()))
                    .service(move |n| Payments(n.outside("bank").breaker_with(breaker, is_outage)))
            })
            .module("shipping", |m| {
                m.service(|_| Shipping).schedule("ship", "0 * * * *", || ChargeBySend(0))
            });
        let node = builder.start().await.expect("it starts");
        host.advance(HOUR + MINUTE).await;
        assert_eq!(take().first(), Some(&"all"), "the schedule has run");
        assert_eq!((node.send(ChargeBySend(0)).await, take()), (Ok(()), vec!["all"]));
        assert_eq!(node.health().degraded, [""; 0]);

        assert!(node.send(Charge(0)).await.is_err());
        assert_eq!(take(), ["all", "payments"]);
        node.publish(Shipped { order: 0 }).await.expect("recorded");
        host.advance(10 * MINUTE).await;
        assert_eq!(
            node.health().degraded[..2],
            [
                "module `payments` is degraded: the calls of `bank`",
                "module `shipping` is degraded: subscriber `label`"
            ]
        );
    });
}

#[tokio::test]
async fn two_modules_with_one_name_prevent_the_start() {
    let builder = Catga::builder().module("a", |m| m).module("a", |m| m);
    let error = builder.start().await.expect_err("one name").to_string();
    assert!(error.contains("two modules have this name"), "{error}");
}

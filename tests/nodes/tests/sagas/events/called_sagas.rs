//! Which events a saga gets that a job calls.

use catga_tests::office::*;

/// Calls the saga twice.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "collect")]
struct Collect {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "collect.later")]
struct CollectLater {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "collect.rest")]
struct CollectRest {}

struct Collector(Client<Office>);

impl Collector {
    async fn call_twice(&self) -> Result<(), Fault> {
        for number in [1, 2] {
            self.0.send(Flow { number }).await.map_err(|it| Fault::internal(it.to_string()))?;
        }
        Ok(())
    }
}

#[service]
impl Collector {
    async fn collect(&self, _cmd: Collect) -> Answer<()> {
        Ok(self.call_twice().await?)
    }

    async fn collect_later(&self, _cmd: CollectLater, saga: &Saga) -> Answer<()> {
        saga.sleep(MINUTE).await;
        saga.send(Collect {}).await?;
        saga.send(CollectRest {}).await
    }

    async fn collect_rest(&self, _cmd: CollectRest) -> Answer<()> {
        Ok(self.call_twice().await?)
    }

    #[subscriber(name = "collector", each = "cluster", from = "start")]
    async fn noted(&self, event: &Noted) -> Result<(), Fault> {
        match &*event.text {
            "subscriber" => self.call_twice().await?,
            "command" => _ = self.0.send(Transact {}).await,
            _ => {}
        }
        Ok(())
    }
}

#[test]
fn the_sagas_that_a_job_calls_in_turn_get_each_early_event_once() {
    let notes = ["subscriber", "send", "step", "command"].map(|caller| {
        run(1, async |host| {
            let function = function!(|saga, _, _| {
                saga.send(note(&saga.next::<Noted>("in").await?.text)).await
            });
            let app =
                TestApp::start_with(&host, function, |it| it.service(|n| Collector(n.client())))
                    .await;
            app.publish("in", "before").await;
            if caller == "step" {
                app.node().send(CollectLater {}).deadline(SECOND).await.expect_err("it sleeps");
            }
            let is_nested = std::cell::Cell::new(false);
            let sent = app.transact(move |tx| {
                if is_nested.replace(true) {
                    tx.send(Flow { number: 1 });
                    return;
                }
                tx.append(noted("orders", caller));
                tx.append(noted("in", "a"));
                tx.append(noted("in", "b"));
                tx.append(noted("in", "c"));
                if caller == "send" {
                    tx.send(Collect {});
                }
            });
            sent.await.expect("recorded");
            app.pass(2 * MINUTE).await;
            app.notes().await.concat()
        })
    });
    assert_eq!(notes, ["ab", "ab", "abc", "a"]);
}

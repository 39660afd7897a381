//! A service whose handlers, fold and subscriber take as much virtual time as their messages say.

use std::sync::OnceLock;
use std::time::Duration;

use catga::http::Routes;
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Builder, Environment, Personal};
use catga_tests::ms;
use catga_tests::shop::{Shelf, StockAdded};
use futures_util::FutureExt;
use tokio::time::{advance, sleep};
use tracing_subscriber::prelude::*;

/// Each delivery of an event of this shelf takes 20 s.
pub(super) const SLOW_MAIL: &str = "slow-mail";

/// The fold of a shelf that begins with this blocks its thread until [`FOLD`] is set.
pub(super) const HELD_FOLD: &str = "held-fold";

pub(super) static FOLD: OnceLock<()> = OnceLock::new();

#[derive(Command, Clone, Default, Serialize, Deserialize, ToSchema)]
#[command(name = "shop.work")]
pub(super) struct Work {
    pub(super) shelf: String,
    pub(super) waits_ms: u64,
    pub(super) blocks_ms: u64,
    /// How long the fold of its event blocks.
    pub(super) fold_ms: u64,
    pub(super) fails: bool,
}

impl Work {
    pub(super) fn on(shelf: &str) -> Self {
        Self { shelf: shelf.to_owned(), ..Self::default() }
    }

    pub(super) fn failing(shelf: &str) -> Self {
        Self { fails: true, ..Self::on(shelf) }
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "shop.peek", reply = ())]
pub(super) struct Peek {
    pub(super) blocks_ms: u64,
}

/// A saga. Its call blocks for 1 ms, and its command for 5 ms.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "shop.plan")]
pub(super) struct Plan {
    pub(super) sleeps_ms: u64,
}

/// Makes a person known.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "shop.sign", reply = Personal<String>)]
pub(super) struct Sign {
    pub(super) name: String,
}

/// Lets virtual time pass within one poll.
fn block(millis: u64) {
    if millis > 0 {
        // It moves the clock before it yields.
        let _ = advance(ms(millis)).now_or_never();
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Tally(u64);

#[projection(name = "tally", version = 1)]
impl Tally {
    fn added(&mut self, event: &StockAdded) {
        if event.shelf.starts_with(HELD_FOLD) {
            FOLD.wait();
        }
        block(event.amount);
        self.0 += 1;
    }
}

struct Workshop {
    _tally: View<Tally>,
}

#[service]
impl Workshop {
    async fn work(&self, cmd: Work, tx: &mut Tx) -> Answer<()> {
        if cmd.fails {
            return Err(Fault::internal(format!("{} is broken", cmd.shelf)).into());
        }
        let shelf = tx.open::<Shelf>(&cmd.shelf).await?;
        if cmd.waits_ms > 0 {
            sleep(ms(cmd.waits_ms)).await;
        }
        block(cmd.blocks_ms);
        shelf.emit(StockAdded { shelf: cmd.shelf, amount: cmd.fold_ms })?;
        Ok(())
    }

    async fn peek(&self, query: Peek) -> Answer<()> {
        block(query.blocks_ms);
        Ok(())
    }

    async fn plan(&self, cmd: Plan, saga: &Saga) -> Answer<()> {
        let measure = || async {
            block(1);
            Answer::<()>::Ok(())
        };
        saga.run("measure", measure).await?;
        saga.send(Work { blocks_ms: 5, ..Work::on("planned") }).await?;
        saga.sleep(ms(cmd.sleeps_ms)).await;
        Ok(())
    }

    async fn sign(&self, cmd: Sign, tx: &mut Tx) -> Answer<Personal<String>> {
        Ok(tx.person(&cmd.name).await?.encrypt(&cmd.name)?)
    }

    #[subscriber(name = "mail", each = "cluster", from = "start")]
    async fn mail(&self, event: &StockAdded) -> Result<(), String> {
        if event.shelf == SLOW_MAIL {
            sleep(Duration::from_secs(20)).await;
        }
        Ok(())
    }
}

pub(super) fn workshop() -> Builder {
    Catga::builder().service(|wiring| Workshop { _tally: wiring.projection() })
}

pub(super) fn routes() -> Routes {
    Routes::new("Workshop")
}

/// The nodes that start on this thread measure stages, until the result is dropped.
pub(super) fn with_stages() -> impl Sized {
    let variables = Environment::from_iter([("SLOW_THRESHOLD", "250ms")]);
    let (layer, telemetry) = catga::telemetry::layer_from(&variables).expect("it needs no thread");
    (tracing_subscriber::registry().with(layer).set_default(), telemetry)
}

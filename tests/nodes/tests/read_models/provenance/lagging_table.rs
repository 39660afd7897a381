//! Work that an event has caused finds that event in the views of its service.

use std::sync::atomic::Ordering;
use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;
use tokio::sync::mpsc;

use super::forgotten_events::Database;

#[derive(Clone, Default)]
struct Parcel;

#[aggregate(name = "parcel")]
impl Parcel {
    fn packed(&mut self, _event: &Packed) {}
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "parcel.packed", stream = Parcel, key = parcel)]
struct Packed {
    parcel: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.pack")]
struct Pack;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.ship")]
struct Ship;

struct Parcels;

#[table(name = "parcels", version = 1, schema = "create table parcels (id integer)")]
impl Parcels {
    fn packed(event: &Packed) -> Rows {
        rows!("insert into parcels values ($1)", event.parcel)
    }
}

struct Shipping {
    parcels: Table<Parcels>,
    database: Database,
    seen: mpsc::Sender<(&'static str, usize)>,
}

impl Shipping {
    async fn look(&self, reader: &'static str) -> Result<(), Fault> {
        let rows: Vec<u32> = self.parcels.rows("select id from parcels", ()).await?;
        self.seen.try_send((reader, rows.len())).map_err(|it| Fault::internal(it.to_string()))
    }
}

#[service]
impl Shipping {
    async fn pack(&self, _command: Pack, tx: &mut Tx) -> Answer<()> {
        self.database.0.store(true, Ordering::Relaxed);
        tx.append(Packed { parcel: 1 });
        Ok(())
    }

    async fn ship(&self, _command: Ship, saga: &Saga) -> Answer<()> {
        saga.send(Pack).await?;
        saga.run("label", || async { Ok(self.look("step").await?) }).await
    }

    #[subscriber(name = "mails", each = "cluster", from = "start")]
    async fn mail(&self, _event: &Packed) -> Result<(), Fault> {
        self.look("cluster").await
    }

    #[subscriber(name = "caches", each = "node", from = "start")]
    async fn cache(&self, _event: &Packed) -> Result<(), Fault> {
        self.look("node").await
    }
}

#[test]
fn subscribers_and_steps_wait_for_their_table_and_are_not_given_up() {
    catga_testkit::run(1, async |host| {
        let ((seen, mut looks), database) = (mpsc::channel(8), Database::default());
        let mut limits = catga::Limits::default();
        limits.attempt_timeout = Duration::from_secs(1);
        limits.retry_period = Duration::from_secs(2);
        let (builder, is_down) = (Catga::builder().host(host.clone()), database.0.clone());
        let builder = builder.limits(limits).tables(database.clone());
        let builder = builder.service(|n| Shipping { parcels: n.table(), database, seen });
        let node = builder.start().await.expect("it starts");
        node.send(Ship).await.expect_err("the saga waits beyond the deadline of its call");
        assert_eq!(looks.try_recv().ok(), None);

        is_down.store(false, Ordering::Relaxed);
        host.sleep(Duration::from_mins(1)).await;
        let mut found: Vec<_> = std::iter::from_fn(|| looks.try_recv().ok()).collect();
        found.sort_unstable();
        assert_eq!(found, [("cluster", 1), ("node", 1), ("step", 1)]);
    });
}

//! Work that an event has caused finds that event in the views of its service.

use std::time::Duration;

use catga::prelude::*;
use tokio::sync::mpsc;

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
        std::thread::sleep(Duration::from_millis(600));
        rows!("insert into parcels values ($1)", event.parcel)
    }
}

struct Shipping {
    parcels: Table<Parcels>,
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

struct Labels {
    _parcels: Table<Parcels>,
}

#[service]
impl Labels {
    async fn pack(&self, _command: Pack, tx: &mut Tx) -> Answer<()> {
        tx.append(Packed { parcel: 1 });
        Ok(())
    }

    async fn ship(&self, _command: Ship, saga: &Saga) -> Answer<()> {
        saga.send(Pack).within(Duration::from_hours(1)).await?;
        saga.run("label", || async { Ok(()) }).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscribers_and_steps_wait_for_a_slow_table() -> catga::Result<()> {
    let ((seen, mut looks), dir) = (mpsc::channel(8), tempfile::tempdir().expect("a directory"));
    let builder = Catga::builder().service(|n| Shipping { parcels: n.table(), seen });
    let node = builder.data_dir(dir.path()).start().await?;
    node.send(Ship).await.expect("the saga answers");
    let mut found = [looks.recv().await, looks.recv().await, looks.recv().await];
    found.sort_unstable();
    assert_eq!(found, [("cluster", 1), ("node", 1), ("step", 1)].map(Some));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_step_is_not_given_up_while_it_waits_for_a_table() -> catga::Result<()> {
    let (dir, mut limits) = (tempfile::tempdir().expect("a directory"), catga::Limits::default());
    limits.attempt_timeout = Duration::from_millis(50);
    limits.retry_period = Duration::from_millis(1);
    let builder = Catga::builder().limits(limits).service(|n| Labels { _parcels: n.table() });
    let node = builder.data_dir(dir.path()).start().await?;
    node.send(Ship).await.expect("the saga answers");
    Ok(())
}

//! The disk space of an entry.

use super::*;

const PARCELS: u64 = 1000;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.send-all")]
struct SendAll {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "parcel.sent", stream = Parcel, key = id)]
struct Sent {
    id: Uuid,
    customer: String,
    label: String,
}

/// Declares a release of the aggregate with these index methods.
macro_rules! parcel {
    ($name:ident: $($index:ident),*) => {
        #[derive(Clone, Serialize, Deserialize)]
        struct $name {
            customer: String,
            label: String,
        }

        #[aggregate(name = "parcel")]
        impl $name {
            fn sent(event: &Sent) -> Self {
                Self { customer: event.customer.clone(), label: event.label.clone() }
            }

            $(#[index]
            fn $index(&self) -> &str {
                &self.customer
            })*
        }
    };
}
parcel!(Parcel: customer);
parcel!(TwiceIndexed: customer, payer);

struct Post;

#[service]
impl Post {
    /// The labels are so long that the node saves its indexes.
    async fn send_all(&self, _cmd: SendAll, tx: &mut Tx) -> Answer<()> {
        for number in 0..PARCELS {
            let customer = format!("customer-{number:06}");
            tx.create(Sent { id: tx.new_id(), customer, label: "x".repeat(4200) })?;
        }
        Ok(())
    }
}

fn bytes_of_indexes<A: catga::aggregates::Aggregate>() -> u64 {
    run(1, async |host| {
        let node = start(&host, Catga::builder().service(|_| Post).aggregate::<A>()).await;
        node.send(SendAll {}).await.expect("sent");
        Wait::secs(60).until("it is saved", || node.projections()[0].checkpointed.is_some()).await;
        let mut paths = host.disk().paths();
        paths.retain(|path| path.starts_with(INDEX_FILES));
        paths.iter().map(|path| host.disk().contents(path).expect("a file").len() as u64).sum()
    })
}

#[test]
fn a_further_entry_with_a_uuid_and_a_value_of_15_bytes_takes_at_most_90_bytes() {
    let bytes = (bytes_of_indexes::<TwiceIndexed>() - bytes_of_indexes::<Parcel>()) / PARCELS;
    println!("a further entry takes {bytes} bytes");
    assert!((15..=90).contains(&bytes), "{bytes}");
}

//! A projection without the macro, whose checkpoint is in a format of its own.

use catga::formats::{DecodeError, EncodeError};
use catga::read_models::Projection;
use catga::{FoldError, Message, RecordedEvent};

use super::*;

#[derive(Default)]
struct Buyers(Vec<Personal<String>>);

impl Projection for Buyers {
    const NAME: &'static str = "buyers";
    const VERSION: u32 = 1;
    const EVENTS: &'static [&'static str] = &[<Paid as Message>::NAME];

    fn fold(&mut self, event: &RecordedEvent) -> Result<(), FoldError> {
        if event.is::<Paid>() {
            self.0.push(event.decode::<Paid>()?.buyer);
        }
        Ok(())
    }

    fn save(&self) -> Result<Option<Vec<u8>>, EncodeError> {
        serde_json::to_vec(&self.0).map(Some).map_err(EncodeError::new)
    }

    fn restore(bytes: &[u8]) -> Result<Option<Self>, DecodeError> {
        let buyers = serde_json::from_slice(bytes).map_err(DecodeError::new)?;
        Ok(Some(Self(buyers)))
    }
}

struct BuyerReports(View<Buyers>);

#[service]
impl BuyerReports {
    async fn buyers(&self, _query: GetBuyers) -> Answer<Vec<Personal<String>>> {
        Ok(self.0.read(|buyers| buyers.0.clone())?)
    }
}

#[test]
fn a_hand_written_projection_reads_personal_data_from_events_and_from_its_checkpoint() {
    run(1, async |host| {
        let start = async || {
            let builder = till(|_| {}).service(|n| BuyerReports(n.projection()));
            builder.host(host.clone()).data_dir("/data").start().await.expect("it starts")
        };
        let node = start().await;
        // After that, only the checkpoint has the buyer.
        pay_and_forget(&node, 0..1).await;
        node.shutdown().await;

        let node = start().await;
        let buyers = node.ask(GetBuyers {}).await.expect("answered");
        assert_eq!(buyers.len(), 1, "{:?}", findings(&node));
        let name = node.people().decrypt(&buyers[0]).await.expect("decrypted");
        assert_eq!(name.as_deref(), Some("Annabel"));
    });
}

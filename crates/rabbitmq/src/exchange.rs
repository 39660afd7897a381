use catga_broker::{Destination, Publisher, Unavailable};
use catga_host::BoxFuture;
use lapin::ExchangeKind;
use lapin::options::ExchangeDeclareOptions;
use lapin::types::FieldTable;

use crate::RabbitMq;
use crate::publisher::ChannelPublisher;

/// An exchange to which an outbox publishes, from [`RabbitMq::exchange`].
#[derive(Clone, Debug)]
pub struct RabbitExchange {
    pub(crate) server: RabbitMq,
    pub(crate) name: String,
}

impl Destination for RabbitExchange {
    fn check(&self) -> Result<(), String> {
        self.server.check(&self.name)
    }

    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn Publisher>, Unavailable>> {
        Box::pin(async {
            self.server.alarm.check()?;
            let (link, name) = self.server.connect(&self.name).await?;
            // A passive declare only checks that the exchange exists, and ignores the kind.
            let passive = ExchangeDeclareOptions { passive: true, ..Default::default() };
            let kind = ExchangeKind::Topic;
            let arguments = FieldTable::default();
            let exists =
                link.channel.exchange_declare(name.clone(), kind, passive, arguments).await;
            exists.map_err(Unavailable::new)?;
            ChannelPublisher::open(link, self.server.alarm.clone(), name, None).await
        })
    }
}

catga_host::format_as!(Display for RabbitExchange, |exchange| "exchange {} at {}", exchange.name, exchange.server);

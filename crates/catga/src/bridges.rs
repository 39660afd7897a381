//! Bridges to message brokers: an [`Outbox`] publishes recorded events, and an [`Inbox`] turns messages into commands.
//!
//! The features `nats`, `rabbitmq` and `kafka` add the brokers. A [`MemoryBroker`] replaces them in tests. For another
//! broker, implement [`Destination`], [`Queue`] or [`Topic`].
//! `docs/guide/bridges.md` shows how to use them.

// The prelude has another `Delivery`.
pub use catga_broker::Delivery as QueueDelivery;
#[doc(hidden)]
pub use catga_broker::POSTGRES_COMMANDS_SQL;
pub use catga_broker::{
    Acknowledge, Binding, Bookmark, BrokerMessage, CommandRow, CommandRows, CommandTable, Consumer,
    Deliveries, Destination, Divergence, Entries, Entry, MemoryBroker, MemoryQueue, MemoryTopic,
    PublishError, Publisher, Queue, Reading, Readings, RowOptions, Source, Starts, TableBacklog,
    Topic, Unavailable, WaitingRows, bytes_of, entries_of, first_bookmark, text_of,
};
pub use catga_host::BoxFuture;
#[cfg(feature = "kafka")]
pub use catga_kafka::{Kafka, KafkaToken, KafkaTopic};
#[cfg(feature = "nats")]
pub use catga_nats_adapter::{
    JetStream, JetStreamConsumer, JetStreamStream, JetStreamSubject, NatsOptions,
};
#[cfg(feature = "postgres")]
pub use catga_postgres::{PostgresCommands, SentRow};
#[cfg(feature = "rabbitmq")]
pub use catga_rabbitmq::{RabbitExchange, RabbitMq, RabbitQueue};
pub use catga_runtime::{EventSet, Inbox, MapError, Outbox};

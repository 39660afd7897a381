use super::messages::{
    CoreCommand, CoreEvent, CoreQuery, CreateOrder, Created, Found, GetOrder, Order, OrderCreated,
    Paid, PayOrder, Processed,
};
use super::work;

/// The interface of both subjects, which dispatch messages to handlers.
pub(super) trait Mediator: 'static {
    async fn command(&self, command: CoreCommand) -> Processed;

    async fn query(&self, query: CoreQuery) -> Found;

    /// Publishes an event to one subscriber.
    async fn event(&self, event: CoreEvent);

    async fn create(&self, order: CreateOrder) -> Created;

    async fn pay(&self, payment: PayOrder) -> Paid;

    async fn get(&self, query: GetOrder) -> Order;

    /// Publishes an event to three subscribers.
    async fn order_created(&self, event: OrderCreated);

    /// Starts ten commands and awaits them.
    async fn create_ten(&self) -> [Created; 10] {
        let one = || self.create(work::an_order());
        tokio::join!(one(), one(), one(), one(), one(), one(), one(), one(), one(), one()).into()
    }
}

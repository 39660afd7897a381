//! A command that starts from an effect without a verdict gets no fault from streams that still lack that effect.

use catga::prelude::*;
use catga_testkit::run;
use catga_tests::TestCluster;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "cart.check-out")]
struct CheckOut(u32);

/// Replies false if the cart has no order yet.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "cart.add-note", reply = bool)]
struct AddNote(u32);

/// Fails if the cart names an order that does not exist.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "cart.audit", reply = bool)]
struct Audit(u32);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "cart.checked-out", stream = Cart, key = cart)]
struct CheckedOut {
    cart: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.placed", stream = Order, key = order)]
struct Placed {
    order: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.noted", stream = Order, key = order)]
struct Noted {
    order: u32,
}

#[derive(Clone, Default)]
struct Cart;

#[aggregate(name = "cart")]
impl Cart {
    fn checked_out(&mut self, _event: &CheckedOut) {}
}

#[derive(Clone)]
struct Order;

#[aggregate(name = "order")]
impl Order {
    fn placed(_event: &Placed) -> Self {
        Self
    }

    fn noted(&mut self, _event: &Noted) {}
}

struct Shop(catga::States<Order>);

#[service]
impl Shop {
    async fn check_out(&self, CheckOut(cart): CheckOut, tx: &mut Tx) -> Answer<()> {
        tx.open::<Cart>(&cart).await?.emit(CheckedOut { cart })?;
        tx.create(Placed { order: cart })?;
        Ok(())
    }

    async fn add_note(&self, AddNote(cart): AddNote, tx: &mut Tx) -> Answer<bool> {
        let has_order = tx.load::<Cart>(&cart).await?.is_some();
        if has_order {
            tx.append(Noted { order: cart });
        }
        Ok(has_order)
    }

    async fn audit(&self, Audit(cart): Audit, tx: &mut Tx) -> Answer<bool> {
        let has_order = tx.load::<Cart>(&cart).await?.is_some();
        if has_order && self.0.get(&cart).await?.is_none() {
            return Err(Fault::internal("the order of the cart is missing").into());
        }
        Ok(has_order)
    }
}

#[test]
fn a_command_that_sees_the_checkout_also_finds_its_order() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 1);
        let shop = Catga::builder().service(|n| Shop(n.states()));
        let node = cluster.start_alone(0, shop).await.expect("it starts");
        let check_out = async |cart| node.send(CheckOut(cart)).await;

        let add_note = async { node.send(AddNote(1)).await };
        assert_eq!(tokio::join!(biased; check_out(1), add_note), (Ok(()), Ok(true)));
        let audit = async { node.send(Audit(2)).await };
        assert_eq!(tokio::join!(biased; check_out(2), audit), (Ok(()), Ok(true)));
        node.shutdown().await;
    });
}

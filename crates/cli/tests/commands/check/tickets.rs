//! Releases of a program with tickets. Each takes only the types of its module for its own.

use catga::Builder;
use catga::prelude::*;

/// Sells tickets, and mails each sale.
pub(super) mod first {
    use super::*;

    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "ticket.sell", reply = Receipt)]
    pub(crate) struct Sell(pub u32);

    #[derive(Debug, Serialize, Deserialize)]
    pub(crate) struct Receipt {
        pub(crate) seat: u32,
    }

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "ticket.sold", stream = Ticket, key = ticket)]
    struct Sold {
        ticket: u32,
    }

    #[derive(Clone, Default)]
    struct Ticket;

    #[aggregate(name = "ticket")]
    impl Ticket {
        fn sold(&mut self, _event: &Sold) {}
    }

    struct Office;

    #[service]
    impl Office {
        async fn sell(&self, Sell(ticket): Sell, tx: &mut Tx) -> Answer<Receipt> {
            tx.append(Sold { ticket });
            Ok(Receipt { seat: ticket })
        }

        #[subscriber(name = "mails", each = "cluster", from = "start")]
        async fn sold(&self, _event: &Sold) -> Result<(), String> {
            Ok(())
        }
    }

    pub(crate) struct Printer;

    #[service]
    impl Printer {
        #[subscriber(name = "prints", each = "node", from = "start")]
        async fn sold(&self, _event: &Sold) -> Result<(), String> {
            Ok(())
        }
    }

    pub(crate) struct RenamedPrinter;

    #[service]
    impl RenamedPrinter {
        #[subscriber(name = "labels", each = "node", from = "start")]
        async fn sold(&self, _event: &Sold) -> Result<(), String> {
            Ok(())
        }
    }

    pub(crate) fn builder() -> Builder {
        Catga::builder().types_of_module(module_path!()).service(|_| Office)
    }
}

/// Adds an aggregate, whose event the subscriber takes too.
pub(super) mod with_vouchers {
    use super::first::{Receipt, Sell};
    use super::*;

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "ticket.sold", stream = Ticket, key = ticket)]
    struct Sold {
        ticket: u32,
    }

    #[derive(Clone, Default)]
    struct Ticket;

    #[aggregate(name = "ticket")]
    impl Ticket {
        fn sold(&mut self, _event: &Sold) {}
    }

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "voucher.given", stream = Voucher, key = voucher)]
    pub(crate) struct Given {
        pub(crate) voucher: u32,
    }

    #[derive(Clone, Default)]
    pub(crate) struct Voucher;

    #[aggregate(name = "voucher")]
    impl Voucher {
        fn given(&mut self, _event: &Given) {}
    }

    pub(crate) struct Mails;

    #[service]
    impl Mails {
        #[subscriber(name = "mails", each = "cluster", from = "start")]
        async fn sold(&self, _event: &Sold) -> Result<(), String> {
            Ok(())
        }

        #[subscriber(name = "mails")]
        async fn given(&self, _event: &Given) -> Result<(), String> {
            Ok(())
        }
    }

    struct Office;

    #[service]
    impl Office {
        async fn sell(&self, Sell(ticket): Sell, tx: &mut Tx) -> Answer<Receipt> {
            tx.append(Sold { ticket });
            Ok(Receipt { seat: ticket })
        }
    }

    pub(crate) fn builder() -> Builder {
        Catga::builder().types_of_module(module_path!()).service(|_| Office)
    }
}

/// Raises the version of the event, and drops the field of the reply.
pub(super) mod second_version {
    use super::*;

    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "ticket.sell", reply = Receipt)]
    pub(crate) struct Sell(pub u32);

    #[derive(Debug, Serialize, Deserialize)]
    pub(crate) struct Receipt {}

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "ticket.sold", version = 2, stream = Ticket, key = ticket)]
    struct Sold {
        ticket: u32,
    }

    #[derive(Clone, Default)]
    struct Ticket;

    #[aggregate(name = "ticket")]
    impl Ticket {
        fn sold(&mut self, _event: &Sold) {}
    }

    struct Office;

    #[service]
    impl Office {
        async fn sell(&self, Sell(ticket): Sell, tx: &mut Tx) -> Answer<Receipt> {
            tx.append(Sold { ticket });
            Ok(Receipt {})
        }
    }

    pub(crate) fn builder() -> Builder {
        Catga::builder().types_of_module(module_path!()).aggregate::<Ticket>().service(|_| Office)
    }
}

/// Has moved the event `order.placed` of the golden directory `aggregate-indexes`. No builder call names its type.
pub(super) mod moved {
    use super::*;

    #[derive(catga::Past, Deserialize)]
    #[past(name = "order.placed", version = 1, retired = ["cents", "customer"])]
    struct Placed {
        id: u64,
    }

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "basket.placed", past = Placed, stream = Basket, key = id)]
    struct BasketPlaced {
        id: u64,
    }

    impl From<Placed> for BasketPlaced {
        fn from(Placed { id }: Placed) -> Self {
            Self { id }
        }
    }

    #[derive(Clone, Default)]
    struct Basket;

    #[aggregate(name = "basket")]
    impl Basket {
        fn placed(&mut self, _event: &BasketPlaced) {}
    }

    pub(crate) fn builder() -> Builder {
        Catga::builder().types_of_module(module_path!())
    }
}

//! Releases of a program with wallets.

use catga::Builder;
use catga::prelude::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "wallet.fill")]
pub(super) struct Fill {
    pub(super) wallet: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "wallet.remind")]
struct Remind {}

/// The release that has written the data.
pub(super) mod first {
    use std::time::Duration;

    use catga::{Rows, Table, rows};

    use super::*;

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "wallet.filled", stream = Wallet, key = wallet)]
    pub(crate) struct Filled {
        wallet: u32,
        bonus: Option<u32>,
    }

    #[derive(Clone, Default)]
    pub(crate) struct Wallet;

    #[aggregate(name = "wallet")]
    impl Wallet {
        fn filled(&mut self, _event: &Filled) {}
    }

    struct Wallets;

    #[service]
    impl Wallets {
        async fn fill(&self, Fill { wallet }: Fill, tx: &mut Tx) -> Answer<()> {
            tx.open::<Wallet>(&wallet).await?.emit(Filled { wallet, bonus: Some(50) })?;
            tx.send(Remind {}).after(Duration::from_hours(1));
            Ok(())
        }

        async fn remind(&self, _cmd: Remind, _tx: &mut Tx) -> Answer<()> {
            Ok(())
        }
    }

    /// No builder call names the aggregate or its event.
    pub(crate) fn builder() -> Builder {
        Catga::builder().service(|_| Wallets)
    }

    pub(crate) struct Fillings;

    #[table(name = "fillings", version = 1, schema = "fillings.sql")]
    impl Fillings {
        fn filled(event: &Filled) -> Rows {
            rows!("insert into fillings values ($1)", event.wallet)
        }
    }

    /// Acts on the outside for each event of the history.
    pub(crate) struct Mails(
        #[allow(dead_code, reason = "it declares the table")] pub Table<Fillings>,
    );

    #[service]
    impl Mails {
        #[subscriber(name = "mails", each = "node", from = "start")]
        async fn filled(&self, _event: &Filled) -> Result<(), String> {
            std::process::abort()
        }
    }
}

/// Renames a field, and has lost the handler of a waiting job.
pub(super) mod renamed {
    use super::*;

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "wallet.filled", stream = Wallet, key = wallet)]
    struct Filled {
        wallet: u32,
        gift: Option<u32>,
    }

    #[derive(Clone, Default)]
    struct Wallet;

    #[aggregate(name = "wallet")]
    impl Wallet {
        fn filled(&mut self, _event: &Filled) {}
    }

    pub(crate) fn builder() -> Builder {
        Catga::builder().aggregate::<Wallet>()
    }
}

/// Has an aggregate that does not fold the stored event.
pub(super) mod without_event {
    use super::*;

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "wallet.emptied", stream = Wallet, key = wallet)]
    struct Emptied {
        wallet: u32,
    }

    #[derive(Clone, Default)]
    struct Wallet;

    #[aggregate(name = "wallet")]
    impl Wallet {
        fn emptied(&mut self, _event: &Emptied) {}
    }

    pub(crate) fn builder() -> Builder {
        Catga::builder().aggregate::<Wallet>()
    }
}

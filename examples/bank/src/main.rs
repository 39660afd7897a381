//! Starts the bank as a single node: `cargo run -p bank`.

use bank::{
    Account, Bank, CloseAccount, CloseMonth, Deposit, GetAccounts, GetStatement, OpenAccount,
    Transfer, monthly_interest, readers,
};
use catga::http::{Routes, get, post};
use catga::prelude::*;
use catga::{Environment, RootKeys};
use catga_cli::Program;

#[tokio::main]
async fn main() -> catga::Result<()> {
    // Runs `bank people`, `bank events` and so on, and exits.
    Program::from_env().reading(readers()).run_operator_command().await;
    let _logging = catga::logging::start()?;
    let keys = Environment::of_process().path("PEOPLE_KEYS")?;
    let node = Catga::builder()
        .personal_data(RootKeys::read(keys.unwrap_or_else(|| "people.keys".into()))?)
        .service(|n| Bank { statements: n.table() })
        .schedule_with(monthly_interest())
        .data_dir("data/bank")
        .start()
        .await?;
    let routes = Routes::new("Bank")
        .version(env!("CARGO_PKG_VERSION"))
        .route("/accounts", post::<OpenAccount>())
        .route("/accounts/{account}/close", post::<CloseAccount>())
        .route("/accounts/{account}/deposits", post::<Deposit>())
        .route("/accounts/{account}/statement", get::<GetStatement>())
        .route("/customers/{customer}/accounts", get::<GetAccounts>())
        .route("/transfers", post::<Transfer>())
        .route("/months", post::<CloseMonth>())
        .history::<Account>();
    Ok(catga::serve(node, routes).await?)
}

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
    // If the arguments name a command for operators, such as `bank people` or `bank events`, this runs it and exits.
    Program::from_env().reading(readers()).run_operator_command().await;
    let _logging = catga::logging::start()?;

    // The root keys protect the names of the customers. The README shows how to create the file.
    let keys_file = Environment::of_process().path("PEOPLE_KEYS")?;
    let keys_file = keys_file.unwrap_or_else(|| "people.keys".into());
    let node = Catga::builder()
        .personal_data(RootKeys::read(keys_file)?)
        .service(|wiring| Bank { statements: wiring.table() })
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

//! Serves the shop, or runs an operator command such as `config show`.

#[tokio::main]
async fn main() -> catga::Result<()> {
    // If the arguments name a command for operators, this runs it and exits.
    catga_cli::Program::from_env().configured(modular::settings()).run_operator_command().await;

    let config = modular::settings().load()?;
    let _telemetry = catga::telemetry::start_from(config.variables())?;
    let node = modular::builder(&config)?.start().await?;
    Ok(catga::serve(node, modular::routes()).await?)
}

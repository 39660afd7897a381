use catga_config::Settings;
use catga_host::{Environment, VariableError};

/// Returns the default node name: `NODE_ID`, else the host and port, which are unique to this process. `listen_port`
/// is the port that the program has chosen.
pub(super) fn default_name(
    settings: &Settings,
    listen_port: Option<u16>,
) -> Result<String, VariableError> {
    if let Some(name) = settings.node.name.get()? {
        return Ok(name);
    }
    let port = settings.http.port.or_built_in()?;
    Ok(format!("{}-{}", host_name(), listen_port.unwrap_or(port)))
}

fn host_name() -> String {
    // Shells set `HOSTNAME` without exporting it, so a name from it would depend on how the process is started.
    let of_kernel = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let of_variable = |name| Environment::of_process().text(name).ok().flatten();
    let name =
        of_kernel.or_else(|| of_variable("HOSTNAME")).or_else(|| of_variable("COMPUTERNAME"));
    let name = name.as_deref().map(str::trim).filter(|name| !name.is_empty());
    name.unwrap_or("localhost").to_owned()
}

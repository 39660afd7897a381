use catga_host::VariableError;

use super::{DEFAULT_PORT, Servers};

impl Servers {
    /// Returns the default node name: `NODE_ID`, else the host and port, which are unique to this process.
    pub(super) fn default_name(&self) -> Result<String, VariableError> {
        if let Some(name) = self.variables.text("NODE_ID")? {
            return Ok(name);
        }
        let port = self.variables.port()?.unwrap_or(DEFAULT_PORT);
        #[cfg(feature = "postgres")]
        let port = self.links.listen.map_or(port, |address| address.port());
        Ok(format!("{}-{port}", self.host_name()))
    }

    fn host_name(&self) -> String {
        // Shells set `HOSTNAME` without exporting it, so a name from it would depend on how the process is started.
        let of_kernel = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
        let of_variable = |name| self.variables.text(name).ok().flatten();
        let name =
            of_kernel.or_else(|| of_variable("HOSTNAME")).or_else(|| of_variable("COMPUTERNAME"));
        let name = name.as_deref().map(str::trim).filter(|name| !name.is_empty());
        name.unwrap_or("localhost").to_owned()
    }
}

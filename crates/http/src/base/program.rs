use catga_runtime::OPERATOR_PROGRAM;

/// Notes that this process offers the operator commands, so that the dashboard and `--help` show them with its `name`.
#[doc(hidden)]
pub fn offer_commands_as(name: &str) {
    OPERATOR_PROGRAM.get_or_init(|| name.to_owned());
}

/// The name of the program that has the operator commands.
pub(crate) fn program() -> &'static str {
    OPERATOR_PROGRAM.get().map_or("catga", String::as_str)
}

//! Groups the commands in the help of a program. clap has only one heading for them.

use crate::table::wrapped;

/// `completions` stays in the list of clap, with the program's own commands.
const GROUPS: [(&str, &str); 7] = [
    ("Observe", "status dashboard history performance leases"),
    ("Background work", "sagas sends schedules subscribers letters"),
    ("Other applications", "imports exports call contract"),
    ("Backups", "backup backups verify restore resume"),
    ("Data", "check events people dump lost-entries"),
    ("Access", "passes keys certificates token enroll"),
    ("Set up", "new pgo doctor config members sql"),
];

/// Leaves a program as it is unless the operator commands are at its top level.
pub(crate) fn grouped(mut program: clap::Command) -> clap::Command {
    if program.find_subcommand("lost-entries").is_none() {
        return program;
    }
    let style = *program.get_styles().get_header();
    let mut help = "{before-help}{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        help += &format!("\n{style}{heading}:{style:#}\n");
        for name in names.split(' ') {
            if let Some(command) =
                program.find_subcommand(name).filter(|command| !command.is_hide_set())
            {
                let about = command.get_about().unwrap_or_default().to_string();
                help += &(wrapped(format!("  {name:<13}"), &about, 80) + "\n");
                program = program.mut_subcommand(name, |command| command.hide(true));
            }
        }
    }
    program.subcommand_help_heading("Other").help_template(help + "\n{all-args}{after-help}")
}

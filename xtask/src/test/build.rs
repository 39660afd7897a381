//! The one build that all tests use.
//!
//! Cargo unites the features of the selected packages. After `-p catga-tests`, for example, `-p catga-http` would
//! compile the runtime again. So each command here selects packages that have all features of the workspace.

use std::{
    io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::{
    cache::Cache,
    directory::{self, Claim},
};
use crate::{
    step::cargo,
    workspace::{Kind, Member, Workspace},
};

/// The profile in `Cargo.toml`, and the name of its directory.
pub(super) const PROFILE: &str = "suite";

/// The packages that build librdkafka.
const WITH_KAFKA: [&str; 2] = ["catga-kafka", "catga-adapter-tests"];

/// The packages that a run builds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    Workspace,
    /// For a machine without the tools that librdkafka needs.
    WithoutKafka,
}

impl Scope {
    /// Names what `WithoutKafka` leaves out.
    pub(super) fn needs_kafka() -> String {
        format!("all tests of {}, and the examples in the manual", WITH_KAFKA.join(" and "))
    }

    fn has(self, member: &Member) -> bool {
        self == Self::Workspace || !WITH_KAFKA.contains(&&*member.name)
    }

    /// The options of cargo.
    fn options(self) -> Vec<&'static str> {
        let mut options = vec!["--workspace"];
        if self == Self::WithoutKafka {
            options.extend(WITH_KAFKA.into_iter().flat_map(|name| ["--exclude", name]));
        }
        options
    }
}

/// How our own crates are compiled. All three ways share the built dependencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compiler {
    Plain,
    /// Clippy is a whole compiler, so a build with it saves a second pass over all crates and their dependencies.
    Clippy,
    /// The first build takes half as long again, and each build after an edit a quarter of the time.
    Incremental,
}

/// Runs cargo for the tests.
#[derive(Debug)]
pub(crate) struct Build {
    pub(super) scope: Scope,
    pub(super) compiler: Compiler,
    pub(super) workspace: Workspace,
}

/// The results of a build.
#[derive(Debug, Default)]
pub(super) struct Built {
    pub(super) programs: Vec<TestProgram>,
    pub(super) dependencies: Dependencies,
}

/// An executable with tests.
#[derive(Debug)]
pub(super) struct TestProgram {
    /// The name that `cargo xtask test` takes: that of the program, or for unit tests that of the package.
    pub(super) name: String,
    pub(super) package: String,
    /// The directory of the package.
    pub(super) directory: PathBuf,
    pub(super) executable: PathBuf,
}

/// What a build has used of the crates in a registry.
#[derive(Debug, Default)]
pub(super) struct Dependencies {
    /// Their libraries, their build scripts, and the output directories of those.
    pub(super) paths: Vec<PathBuf>,
    /// True if cargo had to compile one of them.
    pub(super) has_compiled: bool,
}

impl Build {
    /// Returns the build of CI.
    pub(crate) fn with_clippy() -> Result<Self> {
        let has_tools = catga_servers::install_build_tools().is_ok();
        let scope = if has_tools { Scope::Workspace } else { Scope::WithoutKafka };
        Ok(Self { scope, compiler: Compiler::Clippy, workspace: Workspace::load()? })
    }

    /// Waits for other runs, and fills a new build directory from the cache. Keep the result until the run ends.
    pub(crate) fn claim_directory(&self) -> Result<Claim> {
        directory::claim(&self.workspace, &Cache::of_user())
    }

    /// Returns a command such as `test --doc` for all packages.
    pub(crate) fn cargo(&self, line: &str) -> Command {
        self.cargo_for(&self.scope.options(), line)
    }

    fn cargo_for(&self, packages: &[&str], line: &str) -> Command {
        let mut words = line.split(' ');
        let mut command = cargo();
        command.current_dir(&self.workspace.root);
        command.args(words.next()).args(["--locked", "--profile", PROFILE]).args(packages);
        command.env("CARGO_TARGET_DIR", &self.workspace.target);
        command.env("CARGO_BUILD_BUILD_DIR", &self.workspace.build_directory);
        command.env("CARGO_INCREMENTAL", "0");
        match self.compiler {
            Compiler::Plain => {}
            Compiler::Clippy => {
                command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
                // `cargo clippy` passes the arguments after `--` in this variable.
                command.env("CLIPPY_ARGS", "-Dwarnings");
            }
            Compiler::Incremental => {
                command.env("CARGO_INCREMENTAL", "1");
                // An edit changes few small units. Symbols give names to the frames of a backtrace.
                for setting in ["codegen-units=4096", "strip='none'"] {
                    command.arg("--config").arg(format!("profile.{PROFILE}.{setting}"));
                }
            }
        }
        // Doctests ignore the profile.
        command.env("RUSTDOCFLAGS", "-C strip=symbols -C codegen-units=1");
        // librdkafka ignores the profile, and would be optimized for minutes.
        command.env("CFLAGS", "-O0 -g0");
        if cfg!(target_os = "linux") {
            // The allocator of rustc then asks for huge pages, which saves page faults.
            command.env("MALLOC_CONF", "thp:always,metadata_thp:always");
        }
        command.args(words);
        command
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.workspace.members.iter().filter(|member| self.scope.has(member))
    }

    /// The names of all test programs, without unit tests.
    pub(super) fn program_names(&self) -> Vec<&str> {
        let targets = self.members().flat_map(|member| &member.targets);
        targets.filter(|target| target.kind == Kind::Test).map(|target| &*target.name).collect()
    }

    /// Builds the test programs with these names.
    pub(super) fn programs(&self, names: &[&str]) -> Result<Built> {
        let mut command = self.cargo("build");
        command.args(names.iter().flat_map(|name| ["--test", name]));
        // Cargo builds the binaries of a test's own package, and these tests start that of another.
        if names.contains(&"chaos") {
            command.args(["--bin", "order-cluster"]);
        }
        if names.contains(&"conduit_api") {
            command.args(["--bin", "conduit"]);
        }
        self.run(command)
    }

    /// Builds all code, also benchmarks and other binaries that no test starts.
    pub(super) fn everything(&self) -> Result<Built> {
        let mut command = self.cargo("build --lib --tests --examples");
        // The unit tests of the other binaries have all their code, and compile in a third of the time.
        for target in self.members().flat_map(|member| &member.targets) {
            if target.kind == Kind::Bin && !target.is_tested {
                command.args(["--bin", &target.name]);
            }
        }
        let mut built = self.run(command)?;
        // `--tests` leaves out the programs with `test = false`, and cannot be combined with their names. They come
        // second, since they are small: before the rest, they would leave a core idle beside the simulator.
        let others = self.programs(&self.program_names())?;
        built.programs.extend(others.programs);
        built.programs.sort_by(|one, other| one.executable.cmp(&other.executable));
        built.programs.dedup_by(|one, other| one.executable == other.executable);
        built.dependencies.paths.extend(others.dependencies.paths);
        built.dependencies.has_compiled |= others.dependencies.has_compiled;
        Ok(built)
    }

    /// Builds the unit tests of one package.
    pub(super) fn unit_tests(&self, member: &Member) -> Result<Built> {
        let mut command = self.cargo_for(&self.with_all_features(member), "test --no-run");
        for target in member.unit_tests() {
            match target.kind {
                Kind::Bin => command.args(["--bin", &target.name]),
                _ => command.arg("--lib"),
            };
        }
        self.run(command)
    }

    /// Selects `member` so that its dependencies have the features of the whole workspace.
    ///
    /// `--lib` cannot name a library, and builds the unit tests of each selected package that has one. So the others
    /// are the packages without a library. One of them, `catga-features`, asks for what the rest lack.
    fn with_all_features<'a>(&'a self, member: &'a Member) -> Vec<&'a str> {
        let others = self.members().filter(|other| !other.has_library());
        others.chain([member]).flat_map(|selected| ["--package", &selected.name]).collect()
    }

    /// Builds the binary `name`, and returns its path.
    pub(crate) fn binary(&self, name: &str) -> Result<PathBuf> {
        // Without a test among the targets, cargo would leave out the features of dev-dependencies.
        self.run(self.cargo(&format!("build --quiet --bin {name} --test features")))?;
        Ok(self.workspace.target.join(PROFILE).join(name))
    }

    fn run(&self, mut command: Command) -> Result<Built> {
        command.args(["--message-format", "json-render-diagnostics"]);
        let output = command.stdin(Stdio::null()).stderr(io::stdout()).output();
        let output = output.context("cannot start cargo")?;
        ensure!(output.status.success(), "the tests do not build");
        let mut built = Built::default();
        for line in output.stdout.split(|byte| *byte == b'\n') {
            // A macro may print lines of its own.
            if let Ok(message) = serde_json::from_slice(line) {
                self.note(message, &mut built)?;
            }
        }
        Ok(built)
    }

    fn note(&self, message: Message, built: &mut Built) -> Result<()> {
        let is_dependency = |package_id: &str| package_id.starts_with("registry+");
        match message {
            Message::BuildScriptExecuted { package_id, out_dir } => {
                if is_dependency(&package_id) {
                    built.dependencies.paths.push(out_dir);
                }
            }
            Message::CompilerArtifact(artifact) if is_dependency(&artifact.package_id) => {
                built.dependencies.paths.extend(artifact.filenames);
                built.dependencies.has_compiled |= !artifact.fresh;
            }
            Message::CompilerArtifact(artifact) => {
                if artifact.profile.test {
                    built.programs.push(self.test_program(artifact)?);
                }
            }
        }
        Ok(())
    }

    fn test_program(&self, artifact: Artifact) -> Result<TestProgram> {
        let Artifact { manifest_path, target, executable, .. } = artifact;
        let member = self.members().find(|member| self.manifest_of(member) == manifest_path);
        let member = member.with_context(|| format!("{} is no member", manifest_path.display()))?;
        Ok(TestProgram {
            name: if target.kind == ["test"] { target.name } else { member.name.clone() },
            package: member.name.clone(),
            directory: manifest_path.parent().map(Path::to_owned).unwrap_or_default(),
            executable: executable.context("cargo has named no executable for a test")?,
        })
    }

    fn manifest_of(&self, member: &Member) -> PathBuf {
        self.workspace.root.join(&member.path)
    }
}

/// A line that cargo prints with `--message-format json`.
#[derive(Debug, Deserialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
enum Message {
    CompilerArtifact(Artifact),
    BuildScriptExecuted { package_id: String, out_dir: PathBuf },
}

#[derive(Debug, Deserialize)]
struct Artifact {
    package_id: String,
    manifest_path: PathBuf,
    target: ArtifactTarget,
    profile: ArtifactProfile,
    filenames: Vec<PathBuf>,
    executable: Option<PathBuf>,
    fresh: bool,
}

#[derive(Debug, Deserialize)]
struct ArtifactTarget {
    name: String,
    kind: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct ArtifactProfile {
    test: bool,
}

#[cfg(test)]
mod tests;

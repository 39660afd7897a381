//! Stops the build for a system without the files and signals of Unix.

compile_error!(
    "Catga runs on Linux and macOS. On Windows, build and run it in WSL 2 or a container"
);

// A missing file ends the compilation. The compiler would otherwise go on to report each use of Unix.
include!("on Windows, use WSL 2");

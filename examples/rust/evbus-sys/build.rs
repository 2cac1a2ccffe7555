//! Asks pkg-config where libevbus is.
use std::env;
use std::process::{exit, Command};

fn main() {
    for name in ["PKG_CONFIG", "PKG_CONFIG_PATH", "PKG_CONFIG_LIBDIR"] {
        println!("cargo:rerun-if-env-changed={name}");
    }
    let program = env::var("PKG_CONFIG").unwrap_or_else(|_| "pkg-config".into());
    let mut command = Command::new(&program);
    if is_static_program() {
        command.arg("--static");
    }

    let answer = match command.args(["--libs", "evbus"]).output() {
        Ok(output) if output.status.success() => output.stdout,
        Ok(output) => fail(&String::from_utf8_lossy(&output.stderr)),
        Err(error) => fail(&format!("{program}: {error}")),
    };
    for word in String::from_utf8_lossy(&answer).split_whitespace() {
        match word.split_at(2) {
            ("-L", folder) => println!("cargo:rustc-link-search=native={folder}"),
            ("-l", library) => println!("cargo:rustc-link-lib={library}"),
            _ => println!("cargo:rustc-link-arg={word}"),
        }
    }
}

fn is_static_program() -> bool {
    let features = env::var("CARGO_CFG_TARGET_FEATURE").unwrap_or_default();
    features.split(',').any(|feature| feature == "crt-static")
}

fn fail(reason: &str) -> ! {
    eprintln!("{}", reason.trim_end());
    eprintln!(
        "libevbus was not found: install it, or put the folder of evbus.pc into PKG_CONFIG_PATH."
    );
    exit(1)
}

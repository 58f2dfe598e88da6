//! Stops a build for another operating system. Every other package depends on this one, and its build script waits
//! for no dependency.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!("cargo::error=Drave runs only on Linux: on this system, start it with `docker compose up`.");
    }
}

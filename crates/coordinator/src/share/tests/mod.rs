mod driver;
mod golden;
mod history;
mod machine;
mod soak;

//! The floor: a minimal program that moves the same bytes through the same system calls as a broker, on the
//! same kind of event loop.
//!
//! It receives a batch, checks its CRC, appends it to a file and responds; it sends the bytes of a file with
//! sendfile. With followers it forwards each file, and responds once all of them have appended the batch. It
//! parses only what this needs. A broker's cost above the floor is the cost of being a broker.

mod log;
mod replicate;
mod serve;
mod spread;

use anyhow::Result;
use log::Logs;
pub use replicate::FORGET;
pub use serve::topic_id;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::TcpListener;

#[derive(clap::Args, Debug)]
pub struct Options {
    /// Address to listen on.
    #[arg(long)]
    pub listen: String,
    /// Directory for the data files.
    #[arg(long)]
    pub dir: PathBuf,
    /// Addresses of floors that replicate the files.
    #[arg(long)]
    pub follower: Vec<String>,
    /// Respond only after fsync; one fsync covers many requests.
    #[arg(long)]
    pub sync: bool,
}

/// Runs until the process is killed.
pub fn run(options: Options) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        let listener = TcpListener::bind(&options.listen).await?;
        accept(listener, Arc::new(Logs::new(options))).await
    })
}

async fn accept(listener: TcpListener, logs: Arc<Logs>) -> Result<()> {
    loop {
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        tokio::spawn(serve::serve(socket, logs.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::batch;
    use std::path::Path;
    use std::sync::Weak;
    use std::time::Duration;

    async fn until(condition: impl Fn() -> bool) {
        let waited = async {
            while !condition() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_mins(5), waited).await.expect("the condition holds in time");
    }

    #[tokio::test]
    async fn followers_release_forgotten_logs_too() {
        let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let following = Arc::new(Logs::new(options(dirs[1].path(), vec![])));
        tokio::spawn(accept(listener, following.clone()));
        let leading = Logs::new(options(dirs[0].path(), vec![address]));

        let batch = batch::of(1 << 10);
        let log = leading.create(b"log", &batch).unwrap();
        let end = log.append(&batch).unwrap();
        until(|| log.kept.iter().all(|kept| *kept.borrow() == end)).await;
        let held = [Arc::downgrade(&log), Arc::downgrade(&following.get(b"log").unwrap())];
        drop(log);
        leading.forget();
        following.forget();
        until(|| held.iter().all(|log| Weak::strong_count(log) == 0)).await;
    }

    fn options(dir: &Path, follower: Vec<String>) -> Options {
        Options { listen: String::new(), dir: dir.into(), follower, sync: true }
    }
}

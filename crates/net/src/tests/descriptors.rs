//! The budget of file descriptors.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use storage::disk::Open;
use storage::disk::fault::FaultDisk;
use storage::files::FileCache;

use super::service::{Client, TestService, in_time, request, settings};
use crate::server::RequestHandler;
use crate::{BoundListener, DescriptorBudget, Server};
use common::testing::until;
use transport::wire::{ClientInfo, Outgoing, RequestFrame};

struct Service {
    permits_nodes: bool,
}

impl RequestHandler for Service {
    fn is_node(&self, _: &ClientInfo) -> bool {
        self.permits_nodes
    }

    fn call(&self, _: Arc<ClientInfo>, frame: RequestFrame) -> BoxFuture<'_, Outgoing> {
        Box::pin(TestService::default().handle(frame))
    }
}

/// A server for 16 regular connections, 16 surplus ones and 32 of nodes.
fn serve(permits_nodes: bool) -> (Server, SocketAddr, Arc<DescriptorBudget>) {
    let budget = Arc::new(DescriptorBudget::new(64, 1));
    let listener = BoundListener::bind("TEST", "127.0.0.1", 0, 128).unwrap();
    let address = listener.local_addr().unwrap();
    let server = Server::within(settings(), budget.clone());
    server.serve(listener, Arc::new(Service { permits_nodes }));
    (server, address, budget)
}

async fn connect(address: SocketAddr, count: usize) -> Vec<Client> {
    let mut clients = vec![];
    for _ in 0..count {
        clients.push(Client::connect(address).await);
    }
    clients
}

async fn is_served(client: &mut Client, client_id: Option<&str>) -> bool {
    let mut frame = request(1, format!("{}n", client_id.unwrap_or_default()).as_bytes());
    frame[12..14].copy_from_slice(&client_id.map_or(-1, |id| id.len() as i16).to_be_bytes());
    client.send(&frame).await;
    in_time(client.reply()).await.is_some()
}

#[tokio::test]
async fn surplus_clients_are_closed_until_others_leave() {
    let (server, address, budget) = serve(true);
    let mut leaked = connect(address, 60).await;
    until(|| budget.usage().rejected == 28 && server.connections() == 32).await;
    assert!(is_served(&mut leaked[0], Some("app")).await);
    assert!(!is_served(&mut Client::connect(address).await, Some("app")).await);
    assert_eq!(budget.busiest_address(), Some((address.ip(), 16)));
    leaked.remove(0);
    until(|| budget.usage().connections == 15).await;
    assert!(is_served(leaked.last_mut().unwrap(), Some("app")).await);
    drop(leaked);
    until(|| budget.busiest_address().is_none()).await;
}

#[tokio::test]
async fn nodes_and_commands_are_served_while_a_leak_continues() {
    let (_server, address, _) = serve(true);
    let mut leaked = connect(address, 40).await;
    for client_id in [None, Some("drave")] {
        let mut client = Client::connect(address).await;
        assert!(is_served(&mut client, client_id).await);
        leaked.extend(connect(address, 40).await);
        in_time(leaked.iter_mut().nth_back(16).unwrap().closed()).await;
        assert!(is_served(&mut client, client_id).await);
    }
}

#[tokio::test]
async fn the_reserve_for_nodes_is_bounded_and_needs_their_permission() {
    for (permits_nodes, served) in [(true, 16 + 32), (false, 16)] {
        let (_server, address, _) = serve(permits_nodes);
        let mut clients = vec![];
        for nth in 0..=served {
            clients.push(Client::connect(address).await);
            assert_eq!(is_served(&mut clients[nth], None).await, nth < served);
        }
    }
}

#[test]
fn log_files_use_the_descriptors_that_clients_leave() {
    let files = Arc::new(FileCache::new(Arc::new(FaultDisk::new(1)), 1));
    let budget = Arc::new(DescriptorBudget::new(512, 1).with_files(files.clone()));
    let open_many = || {
        (0..300).for_each(|nth| _ = files.get(format!("/{nth}").as_ref(), Open::Create).unwrap());
        files.open_files()
    };
    assert_eq!(open_many(), 256);
    let taken: Vec<_> = std::iter::from_fn(|| budget.take(IpAddr::from([127, 0, 0, 1]))).collect();
    assert_eq!((taken.len(), files.open_files(), open_many()), (240, 128, 128));
    drop(taken);
    assert_eq!(open_many(), 256);
}

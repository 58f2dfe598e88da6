//! The network. Connections keep order and lose nothing; links can be delayed, held or limited in bandwidth.
//!
//! ```text
//!   try_write ─► packet, in flight ─► (link held? kept, in order) ─► the other end ─► try_read
//!        ▲                                                                              │
//!        └──────────────── room in the window ◄── packet ◄──────────────────────────────┘
//! ```
//! A machine without power receives and sends nothing. The connections of a dead process are reset.
//! As in TCP, the bytes of a connection that its sender has closed can arrive after those of newer connections.

mod send_queue;

use bytes::{Buf, Bytes, BytesMut};
use common::seam::simulation::{SimulatedListener, SimulatedStream};
use futures_util::future::{BoxFuture, FutureExt};
use parking_lot::Mutex;
use send_queue::SendQueue;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::fmt;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use storage::disk::fault::Rng;

/// Maximum bytes in flight or unread, in one direction of a connection.
const WINDOW: usize = 128 << 10;

/// The largest packet that passes [`Filter::LargePackets`].
const SMALL_PACKET: usize = 1_400;

/// A machine, named by the last byte of its address.
pub type Machine = u8;

pub fn address(machine: Machine, port: u16) -> SocketAddr {
    (Ipv4Addr::new(10, 0, 0, machine), port).into()
}

pub fn machine(at: SocketAddr) -> Machine {
    match at {
        SocketAddr::V4(at) => at.ip().octets()[3],
        SocketAddr::V6(_) => 0,
    }
}

/// A clone shares the same state.
#[derive(Clone)]
pub struct Net(Arc<Mutex<State>>);

struct State {
    rng: Rng,
    /// Milliseconds since the start of the simulation.
    now: u64,
    sent: u64,
    in_flight: BinaryHeap<Reverse<(u64, u64, Packet)>>,
    links: BTreeMap<(Machine, Machine), Link>,
    /// By connection and receiving end, while a link with limited bandwidth is busy with it.
    send_queues: BTreeMap<(u64, usize), SendQueue>,
    /// By connection and receiving end, while it awaits a retransmission.
    stalls: BTreeMap<(u64, usize), Stall>,
    /// By API key and version, for how long the next request stalls its connection, ms.
    planned_stalls: BTreeMap<(i16, Option<i16>), u64>,
    unpowered: BTreeSet<Machine>,
    /// The machines whose addresses lead to other ones.
    misdirected: BTreeMap<Machine, Machine>,
    /// By caller and called machine.
    firewalls: BTreeMap<(Machine, Machine), Firewall>,
    /// With their directions.
    filters: Vec<(Machine, Machine, Filter)>,
    listening: BTreeMap<SocketAddr, Backlog>,
    connections: BTreeMap<u64, [End; 2]>,
    opened: u64,
    /// The number of packets by the API key of the request that they begin with.
    requests: BTreeMap<i16, u64>,
    trace: crate::trace::Trace,
    woken: Vec<Waker>,
}

/// The reaction of a firewall to a new connection.
#[derive(Clone, Copy)]
pub enum Firewall {
    Drop,
    Refuse,
}

/// The packets that a direction loses. As in TCP, nothing arrives behind a lost one.
#[derive(Clone, Copy)]
pub enum Filter {
    Packets,
    /// As with a wrong MTU.
    LargePackets,
    /// The packets of the connections to this port.
    Port(u16),
}

/// One direction between two machines.
#[derive(Default)]
struct Link {
    /// Maximum extra delay of a packet, ms. Each takes at least one.
    delay: u64,
    /// Bytes per second of each connection.
    bandwidth: Option<u64>,
    held_since: Option<u64>,
    held: Vec<Packet>,
}

/// One direction of a connection that delivers nothing for a while.
struct Stall {
    until: u64,
    held: Vec<Packet>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Packet {
    connection: u64,
    /// Index of the receiving end.
    to: usize,
    payload: Payload,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Payload {
    Open,
    Accepted,
    Refused,
    Data(Bytes),
    /// Bytes that the reader has consumed.
    Room(usize),
    End,
    Reset,
}

/// Connections to be accepted.
#[derive(Default)]
struct Backlog {
    calls: VecDeque<(u64, SocketAddr)>,
    waker: Option<Waker>,
}

/// One end of a connection.
struct End {
    at: SocketAddr,
    state: EndState,
    unread: VecDeque<Bytes>,
    has_ended: bool,
    has_shut: bool,
    room: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
    /// Arrival time of the last packet to this end; later packets must not overtake it.
    last_due: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum EndState {
    Opening,
    Open,
    /// Refused or reset.
    Broken,
    /// Dropped by its process.
    Closed,
}

impl Net {
    pub fn new(seed: u64, trace: crate::trace::Trace) -> Net {
        Net(Arc::new(Mutex::new(State {
            rng: Rng::new(seed),
            now: 0,
            sent: 0,
            in_flight: BinaryHeap::new(),
            links: BTreeMap::new(),
            send_queues: BTreeMap::new(),
            stalls: BTreeMap::new(),
            planned_stalls: BTreeMap::new(),
            unpowered: BTreeSet::new(),
            misdirected: BTreeMap::new(),
            firewalls: BTreeMap::new(),
            filters: vec![],
            listening: BTreeMap::new(),
            connections: BTreeMap::new(),
            opened: 0,
            requests: BTreeMap::new(),
            trace,
            woken: vec![],
        })))
    }

    /// Runs `work`, then wakes the tasks that it woke. They may call the network again, so the lock is
    /// released first.
    fn with<T>(&self, work: impl FnOnce(&mut State) -> T) -> T {
        let (done, woken) = {
            let state = &mut *self.0.lock();
            let done = work(state);
            (done, std::mem::take(&mut state.woken))
        };
        woken.into_iter().for_each(Waker::wake);
        done
    }

    /// Delivers the packets due by `now`.
    pub fn advance(&self, now: u64) {
        self.with(|state| {
            state.now = now;
            state.transmit_queued();
            state.end_stalls();
            while state.in_flight.peek().is_some_and(|Reverse((due, ..))| *due <= now) {
                if let Some(Reverse((_, _, packet))) = state.in_flight.pop() {
                    state.arrive(packet);
                }
            }
        });
    }

    /// The number of packets so far that begin with a request of this API.
    pub fn requests(&self, key: i16) -> u64 {
        self.with(|state| state.requests.get(&key).copied().unwrap_or(0))
    }

    /// Delays packets in this direction by up to `delay` ms.
    pub fn slow(&self, from: Machine, to: Machine, delay: u64) {
        self.with(|state| state.link(from, to).delay = delay);
    }

    /// Limits each connection in this direction to `bandwidth` bytes per second, also for data that is queued already.
    pub fn limit(&self, from: Machine, to: Machine, bandwidth: u64) {
        self.with(|state| state.link(from, to).bandwidth = Some(bandwidth));
    }

    /// Holds back all packets in this direction. None is lost.
    pub fn hold(&self, from: Machine, to: Machine) {
        self.with(|state| {
            let now = state.now;
            state.link(from, to).held_since.get_or_insert(now);
        });
    }

    /// Stalls the connection of the next request of this API, from that request on. `None` matches any version.
    pub fn stall_next(&self, key: i16, version: Option<i16>, duration: u64) {
        self.with(|state| state.planned_stalls.insert((key, version), duration));
    }

    /// Delivers the packets of all stalled connections, and stalls no further request.
    pub fn end_stalls(&self) {
        self.with(|state| {
            state.planned_stalls.clear();
            state.stalls.values_mut().for_each(|stall| stall.until = 0);
        });
    }

    /// Delivers the held packets in order. Those of closed connections wait for their next retransmission, whose
    /// interval has grown with the outage.
    pub fn release(&self, from: Machine, to: Machine) {
        self.with(|state| {
            let link = state.link(from, to);
            let (since, held) = (link.held_since.take(), std::mem::take(&mut link.held));
            let outage = since.map_or(0, |since| state.now - since);
            // They were sent before any packet now in flight.
            for packet in held {
                let is_closed = |end: &mut End| end.state == EndState::Closed;
                if matches!(packet.payload, Payload::Data(_))
                    && state.end(packet.connection, 1 - packet.to).is_some_and(is_closed)
                {
                    let duration = state.rng.below(outage as usize + 1) as u64;
                    state.stall(packet.connection, packet.to, duration);
                }
                state.arrive(packet);
            }
        });
    }

    /// New connections among the keys of `targets` reach their values instead. Established ones stay as they are.
    pub fn misdirect(&self, targets: BTreeMap<Machine, Machine>) {
        self.with(|state| state.misdirected = targets);
    }

    /// Blocks new connections in this direction.
    pub fn block(&self, from: Machine, to: Machine, firewall: Firewall) {
        self.with(|state| state.firewalls.insert((from, to), firewall));
    }

    pub fn filter(&self, from: Machine, to: Machine, filter: Filter) {
        self.with(|state| state.filters.push((from, to, filter)));
    }

    /// The lost packets are sent again.
    pub fn remove_filters(&self) {
        self.with(|state| state.filters.clear());
        self.end_stalls();
    }

    /// Resets half of the connections between two machines.
    pub fn reset(&self, a: Machine, b: Machine) {
        self.with(|state| {
            let between = |ends: &[End; 2]| {
                let ends = [machine(ends[0].at), machine(ends[1].at)];
                ends == [a, b] || ends == [b, a]
            };
            let found = state.connections.iter().filter(|(_, ends)| between(ends)).map(|(id, _)| *id);
            for id in found.collect::<Vec<_>>() {
                if state.rng.one_in(2) {
                    state.break_end(id, 0);
                    state.break_end(id, 1);
                }
            }
        });
    }

    /// Closes the connections of a machine whose processes are gone.
    pub fn close_all(&self, at: Machine) {
        self.with(|state| state.close_endpoints(at, true));
    }

    /// The machine loses power and sends nothing more.
    pub fn power_off(&self, at: Machine) {
        self.with(|state| {
            state.close_endpoints(at, false);
            state.unpowered.insert(at);
        });
    }

    pub fn power_on(&self, at: Machine) {
        self.with(|state| state.unpowered.remove(&at));
    }

    pub fn listen(&self, at: SocketAddr) -> io::Result<Arc<dyn SimulatedListener>> {
        self.with(|state| {
            if state.listening.contains_key(&at) {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            state.listening.insert(at, Backlog::default());
            Ok(Arc::new(Listening { net: self.clone(), at }) as Arc<dyn SimulatedListener>)
        })
    }

    pub fn connect(
        &self,
        from: Machine,
        to: SocketAddr,
    ) -> BoxFuture<'static, io::Result<Arc<dyn SimulatedStream>>> {
        let id = self.with(|state| {
            state.opened += 1;
            let id = state.opened;
            let target =
                state.misdirected.get(&machine(to)).filter(|_| state.misdirected.contains_key(&from));
            let to = target.map_or(to, |target| address(*target, to.port()));
            let from = address(from, 10_000 + (id % 50_000) as u16);
            state.connections.insert(id, [End::new(from), End::new(to)]);
            state.send(id, 1, Payload::Open);
            id
        });
        let stream = Arc::new(Socket { net: self.clone(), id, side: 0 });
        async move {
            let opened = poll_fn(|cx| {
                stream.net.with(|state| match state.end(id, 0) {
                    Some(end) if end.state == EndState::Opening => {
                        end.writer = Some(cx.waker().clone());
                        Poll::Pending
                    }
                    Some(end) if end.state == EndState::Open => Poll::Ready(Ok(())),
                    _ => Poll::Ready(Err(io::ErrorKind::ConnectionRefused.into())),
                })
            });
            opened.await.map(|()| stream as Arc<dyn SimulatedStream>)
        }
        .boxed()
    }
}

impl State {
    fn link(&mut self, from: Machine, to: Machine) -> &mut Link {
        self.links.entry((from, to)).or_default()
    }

    fn end(&mut self, id: u64, side: usize) -> Option<&mut End> {
        self.connections.get_mut(&id).map(|ends| &mut ends[side])
    }

    fn send(&mut self, connection: u64, to: usize, payload: Payload) {
        // The key follows the length of the frame. Other packets have arbitrary bytes there.
        if let Payload::Data(bytes) = &payload
            && let [_, _, _, _, high, low, ..] = **bytes
        {
            let key = i16::from_be_bytes([high, low]);
            *self.requests.entry(key).or_default() += 1;
            let version = bytes.get(6..8).map(|mut version| version.get_i16());
            if to == 1
                && let Some(duration) =
                    [version, None].iter().find_map(|it| self.planned_stalls.remove(&(key, *it)))
            {
                self.stall(connection, to, duration);
            }
        }
        // As in TCP, window updates and resets do not wait behind data.
        if matches!(payload, Payload::Data(_) | Payload::End) && self.bandwidth(connection, to).is_some() {
            self.send_queues
                .entry((connection, to))
                .or_insert_with(|| SendQueue::new(self.now))
                .push(payload);
        } else {
            self.transmit(Packet { connection, to, payload });
        }
    }

    fn stall(&mut self, connection: u64, to: usize, duration: u64) {
        self.stalls.entry((connection, to)).or_insert(Stall { until: self.now + duration, held: vec![] });
    }

    fn end_stalls(&mut self) {
        let now = self.now;
        let ended = Vec::from_iter(self.stalls.extract_if(.., |_, stall| stall.until <= now));
        ended.into_iter().flat_map(|(_, stall)| stall.held).for_each(|packet| self.deliver(packet));
    }

    /// `None` if there is no limit, or the connection is gone.
    fn bandwidth(&self, connection: u64, to: usize) -> Option<u64> {
        let ends = self.connections.get(&connection)?;
        self.links.get(&(machine(ends[1 - to].at), machine(ends[to].at)))?.bandwidth
    }

    /// Transmits as much queued data as the bandwidths allow. An idle connection saves none up.
    fn transmit_queued(&mut self) {
        let mut queues = std::mem::take(&mut self.send_queues);
        queues.retain(|&(connection, to), queue| {
            let Some(bandwidth) = self.bandwidth(connection, to) else { return false };
            while let Some(payload) = queue.pop(self.now, bandwidth) {
                self.transmit(Packet { connection, to, payload });
            }
            !queue.is_free(self.now)
        });
        self.send_queues = queues;
    }

    fn transmit(&mut self, packet: Packet) {
        let Some(ends) = self.connections.get(&packet.connection) else { return };
        let from = machine(ends[1 - packet.to].at);
        let to = machine(ends[packet.to].at);
        let delay = self.link(from, to).delay;
        let now = self.now;
        let extra = self.rng.below(delay as usize + 1) as u64;
        let Some(end) = self.end(packet.connection, packet.to) else { return };
        end.last_due = end.last_due.max(now + 1 + extra);
        let due = end.last_due;
        self.sent += 1;
        self.in_flight.push(Reverse((due, self.sent, packet)));
    }

    fn arrive(&mut self, packet: Packet) {
        let Some(ends) = self.connections.get(&packet.connection) else { return };
        let from = machine(ends[1 - packet.to].at);
        let to = machine(ends[packet.to].at);
        let port = ends[packet.to].at.port();
        let loses = |filter| match filter {
            Filter::Packets => true,
            Filter::LargePackets => {
                matches!(&packet.payload, Payload::Data(bytes) if bytes.len() > SMALL_PACKET)
            }
            Filter::Port(closed) => packet.to == 1 && port == closed,
        };
        if self.filters.iter().any(|it| (it.0, it.1) == (from, to) && loses(it.2)) {
            self.stall(packet.connection, packet.to, u64::MAX - self.now);
            // Unlike large packets, these include the acknowledgements of the other direction.
            if !self.filters.iter().all(|it| matches!(it.2, Filter::LargePackets)) {
                self.stall(packet.connection, 1 - packet.to, u64::MAX - self.now);
            }
        }
        let link = self.link(from, to);
        if link.held_since.is_some() {
            return link.held.push(packet);
        }
        match self.stalls.get_mut(&(packet.connection, packet.to)) {
            Some(stall) => stall.held.push(packet),
            None => self.deliver(packet),
        }
    }

    fn deliver(&mut self, packet: Packet) {
        let Some(ends) = self.connections.get(&packet.connection) else { return };
        let (from, to) = (machine(ends[1 - packet.to].at), machine(ends[packet.to].at));
        if self.unpowered.contains(&to) {
            return;
        }
        self.trace.note(self.now, &(from, to, packet.connection, &packet.payload));
        self.receive(packet);
    }

    fn receive(&mut self, Packet { connection: id, to: side, payload }: Packet) {
        if payload == Payload::Open {
            return self.open(id);
        }
        let Some(end) = self.connections.get_mut(&id).map(|ends| &mut ends[side]) else { return };
        if matches!(end.state, EndState::Closed | EndState::Broken) {
            // The receiving end is closed.
            if matches!(payload, Payload::Data(_) | Payload::Accepted) {
                self.send(id, 1 - side, Payload::Reset);
            }
            return;
        }
        match payload {
            Payload::Open => {}
            Payload::Accepted => end.state = EndState::Open,
            Payload::Data(bytes) => end.unread.push_back(bytes),
            Payload::Room(bytes) => end.room += bytes,
            Payload::End => end.has_ended = true,
            Payload::Refused | Payload::Reset => end.state = EndState::Broken,
        }
        let wakers = [end.reader.take(), end.writer.take()];
        self.woken.extend(wakers.into_iter().flatten());
    }

    /// Delivers a connection request to the listener.
    fn open(&mut self, id: u64) {
        let Some([caller, called]) = self.connections.get_mut(&id) else { return };
        let from = caller.at;
        let at = called.at;
        let firewall = self.firewalls.get(&(machine(from), machine(at)));
        let Some(backlog) = self.listening.get_mut(&at).filter(|_| firewall.is_none()) else {
            called.state = EndState::Closed;
            if !matches!(firewall, Some(Firewall::Drop)) {
                self.send(id, 0, Payload::Refused);
            }
            return;
        };
        called.state = EndState::Open;
        backlog.calls.push_back((id, from));
        self.woken.extend(backlog.waker.take());
        self.send(id, 0, Payload::Accepted);
    }

    fn break_end(&mut self, id: u64, side: usize) {
        if let Some(end) = self.end(id, side).filter(|end| end.state != EndState::Closed) {
            end.state = EndState::Broken;
            let wakers = [end.reader.take(), end.writer.take()];
            self.woken.extend(wakers.into_iter().flatten());
        }
    }

    /// The process drops its end. `last_packet` tells the other end.
    fn close(&mut self, id: u64, side: usize, last_packet: Option<Payload>) {
        let Some(ends) = self.connections.get_mut(&id) else { return };
        let (end, other) = match ends {
            [end, other] if side == 0 => (end, other),
            [other, end] => (end, other),
        };
        let was = std::mem::replace(&mut end.state, EndState::Closed);
        if was == EndState::Closed {
            return;
        }
        end.unread.clear();
        if matches!(other.state, EndState::Closed) || was == EndState::Opening && side == 0 {
            self.connections.remove(&id);
        } else if let Some(last_packet) = last_packet.filter(|_| was != EndState::Broken) {
            self.send(id, 1 - side, last_packet);
        }
    }

    /// Closes all ends of a machine; `notifies` says whether the other ends get a packet.
    fn close_endpoints(&mut self, at: Machine, notifies: bool) {
        self.listening.retain(|listens, _| machine(*listens) != at);
        let ends = |id: &u64, ends: &[End; 2]| [(*id, 0, machine(ends[0].at)), (*id, 1, machine(ends[1].at))];
        let all = self.connections.iter().flat_map(|(id, both)| ends(id, both));
        let left: Vec<_> = all.filter(|(.., has)| *has == at).map(|(id, side, _)| (id, side)).collect();
        for (id, side) in left {
            let last_packet = if self.rng.one_in(2) { Payload::End } else { Payload::Reset };
            self.close(id, side, notifies.then_some(last_packet));
        }
    }
}

impl End {
    fn new(at: SocketAddr) -> End {
        End {
            at,
            state: EndState::Opening,
            unread: VecDeque::new(),
            has_ended: false,
            has_shut: false,
            room: WINDOW,
            reader: None,
            writer: None,
            last_due: 0,
        }
    }

    fn is_readable(&self) -> bool {
        !self.unread.is_empty() || self.has_ended || self.state != EndState::Open
    }

    fn is_writable(&self) -> bool {
        self.room > 0 || self.state != EndState::Open
    }

    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if self.state != EndState::Open {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        let mut read = 0;
        while let Some(front) = self.unread.front_mut().filter(|_| read < buf.len()) {
            let len = front.len().min(buf.len() - read);
            front.copy_to_slice(&mut buf[read..read + len]);
            read += len;
            if front.is_empty() {
                self.unread.pop_front();
            }
        }
        match read {
            0 if !self.has_ended && !buf.is_empty() => Err(io::ErrorKind::WouldBlock.into()),
            read => Ok(read),
        }
    }

    /// Takes the part of `pieces` that fits into the window.
    fn write(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<Bytes> {
        if self.state != EndState::Open {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        if self.has_shut {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let mut taken = BytesMut::new();
        for piece in pieces {
            let len = piece.len().min(self.room - taken.len());
            taken.extend_from_slice(&piece[..len]);
        }
        if taken.is_empty() && pieces.iter().any(|piece| !piece.is_empty()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.room -= taken.len();
        Ok(taken.freeze())
    }
}

struct Listening {
    net: Net,
    at: SocketAddr,
}

impl fmt::Debug for Listening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "listening on {}", self.at)
    }
}

impl SimulatedListener for Listening {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Arc<dyn SimulatedStream>, SocketAddr)>> {
        let call = self.net.with(|state| {
            let backlog = state.listening.get_mut(&self.at)?;
            let call = backlog.calls.pop_front();
            if call.is_none() {
                backlog.waker = Some(cx.waker().clone());
            }
            call
        });
        match call {
            Some((id, from)) => {
                let socket = Socket { net: self.net.clone(), id, side: 1 };
                Poll::Ready(Ok((Arc::new(socket), from)))
            }
            None => Poll::Pending,
        }
    }

    fn local_addr(&self) -> SocketAddr {
        self.at
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.net.with(|state| {
            let calls = state.listening.remove(&self.at).map(|backlog| backlog.calls);
            for (id, _) in calls.into_iter().flatten() {
                state.close(id, 1, Some(Payload::Reset));
            }
        });
    }
}

/// One end, as its process sees it.
struct Socket {
    net: Net,
    id: u64,
    side: usize,
}

impl Socket {
    /// Runs `work` on this end. Returns `gone` if it no longer exists.
    fn end<T>(&self, gone: T, work: impl FnOnce(&mut End) -> T) -> T {
        self.net.with(|state| state.end(self.id, self.side).map_or(gone, work))
    }
}

fn reset<T>() -> io::Result<T> {
    Err(io::ErrorKind::ConnectionReset.into())
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "end {} of connection {}", self.side, self.id)
    }
}

impl SimulatedStream for Socket {
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.end(Poll::Ready(()), |end| {
            if end.is_readable() {
                Poll::Ready(())
            } else {
                end.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        })
    }

    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
        let read = self.end(reset(), |end| end.read(buf))?;
        if read > 0 {
            self.net.with(|state| state.send(self.id, 1 - self.side, Payload::Room(read)));
        }
        Ok(read)
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.end(Poll::Ready(()), |end| {
            if end.is_writable() {
                Poll::Ready(())
            } else {
                end.writer = Some(cx.waker().clone());
                Poll::Pending
            }
        })
    }

    fn try_write(&self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let bytes = self.end(reset(), |end| end.write(pieces))?;
        let written = bytes.len();
        if written > 0 {
            self.net.with(|state| state.send(self.id, 1 - self.side, Payload::Data(bytes)));
        }
        Ok(written)
    }

    fn shut(&self) {
        let shuts = self.end(false, |end| !std::mem::replace(&mut end.has_shut, true));
        if shuts {
            self.net.with(|state| state.send(self.id, 1 - self.side, Payload::End));
        }
    }

    fn has_hung_up(&self) -> bool {
        self.end(true, |end| end.has_ended || end.state != EndState::Open)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.net.with(|state| {
            let Some(end) = state.end(self.id, self.side) else { return };
            let last_packet = match (end.unread.is_empty(), end.has_shut) {
                (false, _) => Some(Payload::Reset),
                (true, true) => None,
                (true, false) => Some(Payload::End),
            };
            state.close(self.id, self.side, last_packet);
        });
    }
}

#[test]
fn the_bytes_of_a_closed_connection_arrive_after_those_of_its_successor() {
    let net = Net::new(1, crate::trace::Trace::default());
    let (to, mut cx) = (address(2, 1), Context::from_waker(Waker::noop()));
    let listener = net.listen(to).unwrap();
    let mut now = 0;
    let mut pass = |ms| {
        for _ in 0..ms {
            now += 1;
            net.advance(now);
        }
    };
    let [(first, first_end), (second, second_end)] = [(); 2].map(|()| {
        let opening = net.connect(1, to);
        pass(2);
        let Poll::Ready(Ok((accepted, _))) = listener.poll_accept(&mut cx) else { panic!() };
        (opening.now_or_never().unwrap().unwrap(), accepted)
    });
    net.hold(1, 2);
    [&first, &second].iter().for_each(|stream| _ = stream.try_write(&[IoSlice::new(b"x")]));
    drop(first);
    pass(5_000);
    net.release(1, 2);
    assert_eq!([&first_end, &second_end].map(|end| end.try_read(&mut [0]).ok()), [None, Some(1)]);
    pass(5_000);
    assert_eq!(first_end.try_read(&mut [0]).ok(), Some(1));
}

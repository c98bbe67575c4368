//! The journal opens with all its synced data, or not at all. Only damage may keep it from opening.

use super::*;
use crate::shared::Shared;
use proptest::prelude::*;
use schism_disk::crash_model::{CrashModel, DurableHorizon};
use schism_disk::faults::{DiskOperationCounter, IoOutcome, PowerLossPoint};
use schism_disk::sim_file::SimFile;
use schism_disk::time::DiskTime;
use std::collections::BTreeMap;

const FORMAT: &str = "test 1";

/// A device with a page cache, whose faults a test can aim at any operation.
#[derive(Clone, Default)]
struct FaultyDevice(Shared<DeviceState>);

#[derive(Default)]
struct DeviceState {
    file: SimFile,
    counter: DiskOperationCounter,
    syncs: u64,
    synced_at: DiskTime,
    is_off: bool,
}

impl DeviceState {
    fn now(&self) -> DiskTime {
        DiskTime::of_operation(self.counter.operation_count())
    }

    /// Counts an operation. A change during which the power fails still takes place, so that it can be torn.
    fn start_operation(&mut self, written: Option<Range<u64>>) -> io::Result<IoOutcome> {
        if self.is_off {
            return Err(io::Error::other("the power is off"));
        }
        let outcome = self.counter.record(written.map(|range| (0, range)));
        self.is_off = outcome == IoOutcome::PowerLost;
        Ok(outcome)
    }
}

fn to_result(outcome: IoOutcome) -> io::Result<()> {
    match outcome {
        IoOutcome::Done => Ok(()),
        IoOutcome::Failed | IoOutcome::PowerLost => Err(io::Error::other("injected fault")),
    }
}

impl FaultyDevice {
    fn with_content(bytes: &[u8]) -> FaultyDevice {
        let mut device = FaultyDevice::default();
        device.write(0, bytes).unwrap();
        device
    }

    fn fail_at(&self, nth: u64) {
        self.0.lock().counter.set_faults(&[(0, nth)], None);
    }

    fn cut_power_at(&self, nth: u64, from_seek: bool) {
        let point = PowerLossPoint {
            fault_id: 0,
            nth,
            from_seek,
        };
        self.0.lock().counter.set_faults(&[], Some(point));
    }

    fn clear_faults(&self) {
        self.0.lock().counter.set_faults(&[], None);
    }

    /// Discards the cache, and restores the power. `torn` is a seed that selects unsynced sectors to keep.
    fn cycle_power(&self, torn: Option<u64>) {
        self.clear_faults();
        let mut state = self.0.lock();
        let mut horizon = DurableHorizon::synced_at(state.synced_at);
        if let Some(seed) = torn {
            horizon = horizon.with_torn_journal(seed, state.now());
        }
        state.file.lose_power(&horizon, torn);
        state.is_off = false;
    }

    fn durable_bytes(&self) -> Vec<u8> {
        self.0.lock().file.durable_bytes()
    }
}

impl Disk for FaultyDevice {
    fn length(&mut self) -> io::Result<u64> {
        Ok(self.0.lock().file.length())
    }

    fn read(&mut self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut bytes = Vec::new();
        self.0.lock().file.read(offset, out.len() as u64, &mut bytes);
        out.copy_from_slice(&bytes);
        Ok(())
    }

    fn grow(&mut self, length: u64) -> io::Result<()> {
        let mut state = self.0.lock();
        let outcome = state.start_operation(None)?;
        if outcome != IoOutcome::Failed {
            let now = state.now();
            state.file.set_length(length, CrashModel::Ext4, now);
        }
        to_result(outcome)
    }

    fn sync(&mut self) -> io::Result<()> {
        let mut state = self.0.lock();
        let outcome = state.start_operation(None)?;
        let now = state.now();
        match outcome {
            IoOutcome::Done => {
                state.file.sync();
                state.synced_at = now;
                state.syncs += 1;
            }
            IoOutcome::Failed => state.file.fail_sync(CrashModel::Ext4, now),
            IoOutcome::PowerLost => {}
        }
        to_result(outcome)
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.0.lock();
        let outcome = state.start_operation(Some(offset..offset + bytes.len() as u64))?;
        if outcome != IoOutcome::Failed {
            let now = state.now();
            state.file.write(offset, bytes, now);
        }
        to_result(outcome)
    }
}

type RowMap = BTreeMap<u8, Vec<u8>>;

/// A map on a journal, each record of which sets some rows.
struct Database {
    journal: Journal,
    rows: RowMap,
}

impl Database {
    fn open(device: &FaultyDevice, slack_bytes: u64) -> Result<Database, OpenError> {
        let merge = |records: Vec<RowMap>| Ok(records.into_iter().flatten().collect());
        let (journal, rows) = Journal::open(Box::new(device.clone()), FORMAT, slack_bytes, merge)?;
        Ok(Database { journal, rows })
    }

    fn set(&mut self, row: u8, value: Vec<u8>) -> io::Result<()> {
        let record = RowMap::from([(row, value)]);
        self.journal.append(&record)?;
        self.rows.extend(record);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.journal.needs_compaction() {
            self.journal.compact(&self.rows)?;
        }
        self.journal.sync()
    }

    fn generation(&self) -> u64 {
        self.journal.generation()
    }
}

/// A write of one row, and whether a sync follows it.
#[derive(Debug, Clone)]
struct Update {
    row: u8,
    byte: u8,
    length: usize,
    syncs: bool,
}

/// Generates updates whose records lie within a sector, span pages, or make the device grow.
fn updates(max_count: usize) -> impl Strategy<Value = Vec<Update>> {
    let length = prop_oneof![8 => 0..700usize, 4 => 3000..9000usize, 1 => Just(GROWTH_STEP as usize)];
    let fields = (0..2u8, any::<u8>(), length, prop::bool::weighted(0.7));
    let update = fields.prop_map(|(row, byte, length, syncs)| Update {
        row,
        byte,
        length,
        syncs,
    });
    prop::collection::vec(update, 0..=max_count)
}

/// A device, with the states in which its journal may open.
struct Machine {
    device: FaultyDevice,
    /// The rows that were last synced or recovered, and those of each sync that has failed since.
    allowed: Vec<RowMap>,
}

impl Machine {
    /// A slack that leads to a compaction every few updates.
    const SLACK_BYTES: u64 = 1000;

    fn new() -> Machine {
        Machine {
            device: FaultyDevice::default(),
            allowed: vec![RowMap::new()],
        }
    }

    /// Runs a process that checks what it recovers, and then applies `updates`. It carries on after errors. Returns
    /// `true` if there was none.
    fn run_process(&mut self, updates: &[Update]) -> bool {
        let mut database = match Database::open(&self.device, Machine::SLACK_BYTES) {
            Ok(database) => database,
            Err(OpenError::Disk(_)) => return false,
            Err(error) => panic!("an undamaged journal should open: {error}"),
        };
        assert!(
            self.allowed.contains(&database.rows),
            "the journal should have its synced rows"
        );
        self.allowed = vec![database.rows.clone()];

        let mut has_succeeded = true;
        for update in updates {
            has_succeeded &= database.set(update.row, vec![update.byte; update.length]).is_ok();

            if update.syncs {
                if database.sync().is_ok() {
                    self.allowed.clear();
                } else {
                    has_succeeded = false;
                }
                self.allowed.push(database.rows.clone());
            }
        }
        has_succeeded
    }

    /// Opens `bytes`, which are a damaged copy of the device. Returns `true` if the journal reports the damage.
    fn detects_damage(&self, bytes: Vec<u8>) -> bool {
        match Database::open(&FaultyDevice::with_content(&bytes), Machine::SLACK_BYTES) {
            Ok(database) => {
                let has_synced_rows = self.allowed.contains(&database.rows);
                assert!(has_synced_rows, "the journal should have its synced rows");
                false
            }
            Err(OpenError::Corrupt { .. }) => true,
            Err(error) => panic!("damage should be reported as such: {error}"),
        }
    }
}

/// Returns the length of `bytes` without its trailing zeros.
fn used_length(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn synced_rows_survive_a_power_loss_at_any_operation(first in updates(10), second in updates(3), torn: Option<u64>) {
        for operation in 1.. {
            let mut machine = Machine::new();
            machine.device.cut_power_at(operation, false);
            // The second process lets the power fail during a recovery too.
            let has_finished = machine.run_process(&first) && machine.run_process(&second);

            machine.device.cycle_power(torn);
            prop_assert!(machine.run_process(&second));
            machine.device.cycle_power(torn);
            prop_assert!(machine.run_process(&[]));
            if has_finished {
                break;
            }
        }
    }

    #[test]
    fn synced_rows_survive_a_failure_of_any_operation_then_a_restart_and_a_power_loss(
        first in updates(10),
        second in updates(3),
        torn: Option<u64>,
    ) {
        for operation in 1.. {
            let mut has_finished = false;
            for later_count in 0..=second.len() {
                let mut machine = Machine::new();
                machine.device.fail_at(operation);
                has_finished = machine.run_process(&first) && machine.run_process(&[]);
                machine.device.clear_faults();

                // This process reads from the cache.
                prop_assert!(machine.run_process(&second[..later_count]));
                machine.device.cycle_power(torn);
                prop_assert!(machine.run_process(&[]));
            }
            if has_finished {
                break;
            }
        }
    }

    #[test]
    fn zeroed_sector_is_reported_exactly_if_it_held_synced_data(updates in updates(10)) {
        let mut machine = Machine::new();
        prop_assert!(machine.run_process(&updates));
        let original = machine.device.durable_bytes();
        let header = read_header(&mut machine.device).unwrap().unwrap();

        for start in (0..used_length(&original)).step_by(SECTOR_SIZE as usize) {
            let mut bytes = original.clone();
            bytes[start..][..SECTOR_SIZE as usize].fill(0);

            let synced = header.start as usize..header.end as usize;
            let has_lost_records = bytes[synced.clone()] != original[synced];
            // Without records, the device looks like one whose creation was interrupted.
            let has_lost_header = start == 0 && !is_blank(&bytes);
            prop_assert_eq!(machine.detects_damage(bytes), has_lost_records || has_lost_header, "byte {}", start);
        }
    }
}

#[test]
fn flipped_bit_or_truncation_never_leads_to_older_rows() {
    let update = |byte| Update {
        row: byte % 2,
        byte,
        length: 60,
        syncs: true,
    };

    // These journals are empty, in their first generation, behind an obsolete one, and in front of one.
    for (count, generation) in [(0, 1), (3, 1), (15, 2), (40, 3)] {
        let mut machine = Machine::new();
        let updates: Vec<Update> = (1..=count).map(update).collect();
        assert!(machine.run_process(&updates));
        let header = read_header(&mut machine.device).unwrap().unwrap();
        assert_eq!(header.generation, generation);

        let original = machine.device.durable_bytes();
        for offset in 0..used_length(&original) {
            let is_synced_record = (header.start..header.end).contains(&(offset as u64));

            let mut flipped = original.clone();
            flipped[offset] ^= 1 << (offset % 8);
            let detects_flip = machine.detects_damage(flipped);
            assert!(detects_flip || !is_synced_record, "flipped bit in byte {offset}");

            // An empty device is a new one.
            if offset > 0 {
                let detects_truncation = machine.detects_damage(original[..offset].to_vec());
                assert_eq!(detects_truncation, (offset as u64) < header.end, "cut at {offset}");
            }
        }
    }
}

#[test]
fn each_sync_takes_two_syncs_of_the_device() {
    let device = FaultyDevice::default();
    let mut database = Database::open(&device, 32 << 10).unwrap();

    while database.generation() < 3 {
        let syncs_before = device.0.lock().syncs;
        database.set(1, vec![1; 5000]).unwrap();
        database.sync().unwrap();
        assert_eq!(device.0.lock().syncs, syncs_before + 2);
    }
}

#[test]
fn power_loss_that_waits_for_a_seek_interrupts_the_next_compaction() {
    // The first compaction writes behind the journal, and the second in front of it.
    for generation in [1, 2] {
        let device = FaultyDevice::default();
        let mut database = Database::open(&device, 32 << 10).unwrap();
        let commit = |database: &mut Database| database.set(1, vec![1; 300]).and_then(|()| database.sync());
        commit(&mut database).unwrap();
        while database.generation() < generation {
            commit(&mut database).unwrap();
        }

        device.cut_power_at(1, true);
        while commit(&mut database).is_ok() {
            assert_eq!(database.generation(), generation);
        }
        assert!(database.journal.needs_compaction());
    }
}

#[test]
fn header_with_a_valid_checksum_but_an_impossible_range_is_corrupt() {
    let header = Header {
        format: FORMAT.to_owned(),
        generation: 1,
        start: 2 * JOURNAL_START,
        compacted_length: 0,
        end: JOURNAL_START,
    };
    let mut bytes = encode_frame(HEADER_GENERATION, &header).unwrap();
    bytes.resize(GROWTH_STEP as usize, 0);

    assert!(Machine::new().detects_damage(bytes));
}

#[test]
fn journal_whose_records_are_rejected_is_not_written() {
    let device = FaultyDevice::default();
    Database::open(&device, 0).unwrap();
    let operation_count = || device.0.lock().counter.operation_count();
    let before = operation_count();

    let reject = |_: Vec<RowMap>| Err::<(), _>(OpenError::corrupt("a row"));
    assert!(Journal::open(Box::new(device.clone()), FORMAT, 0, reject).is_err());
    assert_eq!(operation_count(), before);
}

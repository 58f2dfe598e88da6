import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * One producer at a fixed rate, and a group with one consumer. Prints the latencies of the records after the warm-up,
 * and the CPU time that the brokers took for them, in nanoseconds. A latency counts from the time at which its record
 * was due, so that a stall is charged to every record that it delays.
 *
 * <p>Arguments: BOOTSTRAP TOPIC RECORD_BYTES RECORDS_PER_SECOND WARM_UP_RECORDS MEASURED_RECORDS BROKER_PID...
 */
public class EndToEnd {
    private final String bootstrap;
    private final String topic;
    private final int recordBytes;
    private final int rate;
    private final int warmUp;
    private final int total;
    private final List<ProcessHandle> brokers;
    private final long[] acknowledged;
    private final long[] delivered;
    private volatile long begun;
    private long cpuAfterWarmUp;

    private EndToEnd(String[] args) {
        bootstrap = args[0];
        topic = args[1];
        recordBytes = Integer.parseInt(args[2]);
        rate = Integer.parseInt(args[3]);
        warmUp = Integer.parseInt(args[4]);
        total = warmUp + Integer.parseInt(args[5]);
        brokers = Arrays.stream(args).skip(6).map(pid -> ProcessHandle.of(Long.parseLong(pid)).orElseThrow()).toList();
        acknowledged = new long[total];
        delivered = new long[total];
    }

    public static void main(String[] args) throws InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        new EndToEnd(args).run();
    }

    private void run() throws InterruptedException {
        Map<String, Object> settings =
            Map.of("bootstrap.servers", bootstrap, "group.id", topic, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (consumer.assignment().isEmpty()) {
                consumer.poll(Duration.ofMillis(50));
            }
            consumer.assignment().forEach(consumer::position);
            var producer = new Thread(this::produce);
            producer.start();
            consume(consumer);
            long cpu = brokerCpu();
            producer.join();
            System.out.println("CPU time: " + (cpu - cpuAfterWarmUp));
            print("acknowledged", acknowledged);
            print("delivered", delivered);
        }
    }

    private void produce() {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", bootstrap,
            "acks", "all",
            "enable.idempotence", true,
            "linger.ms", 1,
            "batch.size", 128 << 10);
        var payload = new byte[recordBytes];
        new Random(1).nextBytes(payload);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.partitionsFor(topic);
            begun = System.nanoTime();
            for (int next = 0; next < total; next++) {
                int number = next;
                while (sinceDue(number) < 0) {
                    LockSupport.parkNanos(-sinceDue(number));
                }
                if (number == warmUp) {
                    cpuAfterWarmUp = brokerCpu();
                }
                var value = ByteBuffer.wrap(payload.clone()).putInt(number).array();
                producer.send(new ProducerRecord<>(topic, value), (metadata, error) -> {
                    if (error != null) {
                        fail(error);
                    }
                    acknowledged[number] = sinceDue(number);
                });
            }
        }
    }

    private void consume(KafkaConsumer<byte[], byte[]> consumer) {
        for (int left = total; left > 0; ) {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                int number = ByteBuffer.wrap(record.value()).getInt();
                if (delivered[number] != 0) {
                    throw new IllegalStateException("record " + number + " was delivered twice");
                }
                delivered[number] = sinceDue(number);
                left--;
            }
        }
    }

    private long sinceDue(int number) {
        return System.nanoTime() - begun - number * 1_000_000_000L / rate;
    }

    private long brokerCpu() {
        return brokers.stream().mapToLong(broker -> broker.info().totalCpuDuration().orElseThrow().toNanos()).sum();
    }

    private void print(String name, long[] latencies) {
        var measured = Arrays.stream(latencies).skip(warmUp).mapToObj(Long::toString);
        System.out.println(name + ": " + measured.collect(Collectors.joining(" ")));
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}

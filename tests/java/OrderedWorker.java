import java.io.FileOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Properties;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A member of an ordered share group, with the jobs and the history file of {@code ordered_worker.py}.
 *
 * <p>Arguments: bootstrap servers, topic, group, history file, name.
 */
public final class OrderedWorker {
    private static final long JOB_MS = 5;

    public static void main(String[] args) throws IOException, InterruptedException {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", args[0]);
        settings.put("group.id", args[2]);
        settings.put("share.acknowledgement.mode", "explicit");
        settings.put("max.poll.records", 5);
        settings.put("reconnect.backoff.max.ms", 200);
        StringDeserializer text = new StringDeserializer();
        try (KafkaShareConsumer<String, String> consumer = new KafkaShareConsumer<>(settings, text, text);
                OutputStream history = new FileOutputStream(args[3], true)) {
            consumer.subscribe(List.of(args[1]));
            for (long poll = 0; ; poll++) {
                String prefix = args[4] + " " + poll + " ";
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofSeconds(1))) {
                    String[] job = record.value().split(" ");
                    AcknowledgeType outcome = outcome(job[2], record.deliveryCount().orElseThrow());
                    note(history, prefix + job[0] + " " + job[1] + " " + outcome.name());
                    Thread.sleep(JOB_MS);
                    consumer.acknowledge(record, outcome);
                }
                if (consumer.commitSync().values().stream().anyMatch(Optional::isPresent)) {
                    note(history, prefix + "unconfirmed");
                }
            }
        }
    }

    private static AcknowledgeType outcome(String kind, int deliveryCount) {
        if (kind.equals("malformed")) return AcknowledgeType.REJECT;
        boolean fails = kind.equals("hopeless") || (kind.equals("flaky") && deliveryCount == 1);
        return fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
    }

    private static void note(OutputStream history, String line) throws IOException {
        history.write((line + "\n").getBytes(StandardCharsets.UTF_8));
    }
}

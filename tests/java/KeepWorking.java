import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes its name ten times a second, and prints each value that it reads, with the default settings. The client "java" is
 * a consumer, which reads partition 0 if it has no group. The client "worker" is a share consumer.
 *
 * <p>usage: KeepWorking BOOTSTRAP CLIENT TOPIC [GROUP]
 */
public class KeepWorking {
    private static final Duration INTERVAL = Duration.ofMillis(100);

    public static void main(String[] args) {
        String client = args[1];
        String topic = args[2];
        Properties settings = new Properties();
        settings.put("bootstrap.servers", args[0]);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        new Thread(() -> write(producer, topic, client)).start();
        if (args.length > 3) {
            settings.put("group.id", args[3]);
        }
        if (client.equals("worker")) {
            var worker = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
            worker.subscribe(List.of(topic));
            while (true) {
                worker.poll(INTERVAL).forEach(record -> System.out.println(record.value()));
            }
        }
        settings.put("auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        if (args.length > 3) {
            consumer.subscribe(List.of(topic));
        } else {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
        }
        while (true) {
            consumer.poll(INTERVAL).forEach(record -> System.out.println(record.value()));
        }
    }

    private static void write(KafkaProducer<String, String> producer, String topic, String value) {
        try {
            while (true) {
                producer.send(new ProducerRecord<>(topic, value));
                Thread.sleep(INTERVAL.toMillis());
            }
        } catch (InterruptedException stopped) {
            producer.close();
        }
    }
}

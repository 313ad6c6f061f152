package shop;

import io.distkv.java.DistkvClient;

import jakarta.servlet.http.HttpServletRequest;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PutMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;

import java.io.FileOutputStream;
import java.io.IOException;
import java.util.Objects;

/** The service for Spring Boot. It never closes the store. */
@SpringBootApplication(proxyBeanMethods = false)
@RestController
public class Shop {
    // Opened before Spring starts, which can take longer than drain_timeout on a busy machine.
    private static final DistkvClient DB = DistkvClient.connect(System.getenv("STORE_URL"));

    @GetMapping("/started")
    void started() {}

    @GetMapping("/**")
    String get(HttpServletRequest request) {
        return "ok " + Objects.toString(DB.getString(request.getRequestURI()), "");
    }

    @PutMapping("/**")
    String put(HttpServletRequest request, @RequestBody String value) {
        DB.put(request.getRequestURI(), value);
        return "ok ";
    }

    /** As in rollout_work.py. */
    @GetMapping("/work")
    void work() throws IOException, InterruptedException {
        try (var journal = new FileOutputStream(System.getenv("JOURNAL"), true)) {
            for (int number = 0; ; number++) {
                String key = "/busy/" + System.getenv("POD_IP") + "/" + number;
                String outcome = "ok ";
                try {
                    DB.put(key, key);
                } catch (RuntimeException error) {
                    System.err.println("writing " + key + " failed: " + error);
                    outcome = "failed ";
                }
                journal.write((outcome + key + "\n").getBytes());
                Thread.sleep(1000);
            }
        }
    }

    public static void main(String[] args) {
        SpringApplication.run(Shop.class, args);
    }
}

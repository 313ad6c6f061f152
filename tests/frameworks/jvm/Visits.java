package shop;

import io.distkv.java.DistkvClient;

import jakarta.servlet.annotation.WebServlet;
import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;

import java.io.File;
import java.io.IOException;
import java.util.UUID;

/** The service that servers.py describes. */
@WebServlet(value = "/", loadOnStartup = 1)
public class Visits extends HttpServlet {
    private final UUID instance = UUID.randomUUID();
    private final DistkvClient db = DistkvClient.connect(System.getenv("LOCATION"));

    @Override
    protected void doGet(HttpServletRequest request, HttpServletResponse response)
            throws IOException {
        while (request.getRequestURI().equals("/endless")) {
            db.increment("steps");
        }
        if (request.getRequestURI().equals("/slow") && new File("slow").createNewFile()) {
            try {
                Thread.sleep(2000);
            } catch (InterruptedException interrupted) {
                throw new IOException(interrupted);
            }
        }
        response.getWriter().print(db.incrementAsync("visits").join() + " " + instance);
    }

    @Override
    public void destroy() {
        if (!Boolean.getBoolean("leaveOpen")) {
            db.close();
        }
    }
}

// Shortens a report that is redrawn on the whole terminal, so that its beginning is not scrolled away.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "kvctl/text/terminal.h"

namespace kv::kvctl {

// `report`, a line between, and `footer`, with a row left for the cursor. The report consists of paragraphs with an
// empty line between them. The longest ones lose their last lines first, and the first `important` ones last. The line
// above the footer says how many were lost.
std::string fit_to_screen(std::string_view report, size_t important, std::string_view footer, const Terminal& terminal);

}  // namespace kv::kvctl
